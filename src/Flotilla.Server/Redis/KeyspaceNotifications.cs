using System.Text;
using Flotilla.Node;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Redis.Notifications;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Redis;

/// <summary>
/// Keyspace notifications on their way from a leader to the subscribers. They travel as lists on one reserved channel, since each client
/// has its own numbers for databases, and its own rights.
/// </summary>
/// <remarks><code>list = setting:varint  (name:bytes  key:bytes) …</code></remarks>
internal static class KeyspaceNotifications
{
    /// <summary>A list ends after about so many bytes.</summary>
    public const int ListBytes = 32 << 10;

    /// <summary>The message that says that some notifications are missing.</summary>
    public static ChannelMessage Missed => new(ChannelNames.Notifications, default);

    /// <summary>The messages between nodes for some events.</summary>
    public static IEnumerable<ChannelMessage> Encode(IReadOnlyList<KeyEvent> events, KeyEventKinds setting)
    {
        for (var next = 0; next < events.Count;)
        {
            var list = new EncodedWriter();
            list.Varint((ulong)setting);
            for (; next < events.Count && list.Length < ListBytes; next++)
            {
                list.Bytes(Encoding.ASCII.GetBytes(events[next].Name));
                list.Bytes(events[next].Key.Span);
            }

            yield return new ChannelMessage(ChannelNames.Notifications, list.Written);
        }
    }

    /// <summary>The messages for clients in such a list, each with those who may see it.</summary>
    public static List<(ChannelMessage Message, Audience Audience)> Decode(ReadOnlyMemory<byte> list)
    {
        var messages = new List<(ChannelMessage, Audience)>();
        var reader = new EncodedReader<MalformedPayloadException>(list);
        try
        {
            var setting = (KeyEventKinds)reader.Int32(0, int.MaxValue);
            while (reader.Remaining > 0)
            {
                var one = new KeyEvent(KeyEventKinds.None, Encoding.ASCII.GetString(reader.Bytes().Span), reader.Bytes().ToArray());

                // Any database may be a client's database 0.
                foreach (var number in new[] { (int)RedisDatabase.NumberOf(one.Prefix.Span), 0 }.Distinct())
                {
                    var audience = new Audience(number, one.Key);
                    messages.AddRange(
                        one.MessagesFor(setting, number).Select(made => (new ChannelMessage(made.Channel, made.Payload), audience)));
                }
            }
        }
        catch (MalformedPayloadException)
        {
            // A client of an earlier release can publish anything on the reserved channel.
        }

        return messages;
    }
}

/// <summary>The clients that may see a keyspace notification.</summary>
/// <param name="Number">They know the key's database under this number.</param>
/// <param name="Key">They may read this record.</param>
internal sealed record Audience(int Number, ReadOnlyMemory<byte> Key)
{
    /// <summary>Only for the client's own task.</summary>
    public bool Has(RedisClient client) =>
        Number < client.DatabaseCount
        && Key.Span[..RedisDatabase.PrefixLength(Key.Span)].SequenceEqual((client.DatabaseOf(Number)?.Prefix ?? default).Span)
        && (client.Served.Authorizer is not { Mode: AuthMode.On } authorizer
        || authorizer.HasPermission(client.Caller, isWrite: false, Key.Span));
}
