using System.Text;

namespace Flotilla.Redis.Notifications;

/// <summary>What has happened to a key.</summary>
/// <param name="Kind">The event's class, by which <c>notify-keyspace-events</c> selects events.</param>
/// <param name="Name">Redis's name for the event, such as <c>del</c>.</param>
/// <param name="Key">The key of the record, with the prefix of its database.</param>
public readonly record struct KeyEvent(KeyEventKinds Kind, string Name, ReadOnlyMemory<byte> Key)
{
    /// <summary>The prefix of its database; empty for the sharded key space.</summary>
    public ReadOnlyMemory<byte> Prefix => Key[..RedisDatabase.PrefixLength(Key.Span)];

    /// <summary>The messages for clients that know its database under a number.</summary>
    /// <param name="kinds">The setting, which says on which channels events are published.</param>
    /// <param name="number">The number of the database.</param>
    public IEnumerable<(byte[] Channel, ReadOnlyMemory<byte> Payload)> MessagesFor(KeyEventKinds kinds, int number)
    {
        var key = Key[Prefix.Length..];
        if (kinds.HasFlag(KeyEventKinds.ByKey))
        {
            yield return ([.. Encoding.ASCII.GetBytes($"__keyspace@{number}__:"), .. key.Span], Encoding.ASCII.GetBytes(Name));
        }

        if (kinds.HasFlag(KeyEventKinds.ByEvent))
        {
            yield return (Encoding.ASCII.GetBytes($"__keyevent@{number}__:{Name}"), key);
        }
    }
}
