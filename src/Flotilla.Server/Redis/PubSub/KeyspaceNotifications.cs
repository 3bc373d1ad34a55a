using System.Text;
using Flotilla.Node;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Redis.Notifications;
using Flotilla.Topology;

namespace Flotilla.Server.Redis.PubSub;

/// <summary>
/// Encodes keyspace notifications for transport from a leader to the subscribers' nodes. The raw events travel as lists on one reserved
/// channel. Only the subscriber's node turns them into Redis messages, because each client has its own database numbers and permissions.
/// </summary>
/// <remarks><code>list = setting:varint  (name:bytes  key:bytes) …</code></remarks>
internal static class KeyspaceNotifications
{
    /// <summary>The approximate maximum size of one list of notifications.</summary>
    public const int ListBytes = 32 << 10;

    /// <summary>The message that tells other nodes that some notifications were dropped.</summary>
    public static ChannelMessage Missed => new(ChannelNames.Notifications, default);

    /// <summary>Encodes events as messages for the other nodes.</summary>
    public static IEnumerable<ChannelMessage> Encode(IReadOnlyList<KeyEvent> events, KeyEventKinds setting)
    {
        var next = 0;
        while (next < events.Count)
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

    /// <summary>Decodes a list of notifications into the messages for clients, each with the clients that may see it.</summary>
    public static List<(ChannelMessage Message, Audience Audience)> Decode(ReadOnlyMemory<byte> list)
    {
        var messages = new List<(ChannelMessage, Audience)>();
        var reader = new EncodedReader<MalformedPayloadException>(list);
        try
        {
            var setting = (KeyEventKinds)reader.Int32(0, int.MaxValue);
            while (reader.Remaining > 0)
            {
                var name = Encoding.ASCII.GetString(reader.Bytes().Span);
                var keyEvent = new KeyEvent(KeyEventKinds.None, name, reader.Bytes().ToArray());

                // Publish the event under the number of its database, and also under 0, because any database may be a client's database 0.
                // The audience keeps each message from the clients that know the database under another number.
                foreach (var number in new[] { (int)RedisDatabase.NumberOf(keyEvent.Prefix.Span), 0 }.Distinct())
                {
                    var audience = new Audience(number, keyEvent.Key);
                    foreach (var message in keyEvent.MessagesFor(setting, number))
                    {
                        messages.Add((new ChannelMessage(message.Channel, message.Payload), audience));
                    }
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
/// <param name="Number">The number under which a client must know the key's database.</param>
/// <param name="Key">The key that a client must have permission to read.</param>
internal sealed record Audience(int Number, ReadOnlyMemory<byte> Key)
{
    /// <summary>Whether a client may see the notification. Call this only from the client's own task.</summary>
    public bool Has(RedisClient client)
    {
        if (Number >= client.State.DatabaseCount)
        {
            return false;
        }

        var prefixOfKey = Key.Span[..RedisDatabase.PrefixLength(Key.Span)];
        var prefixOfClientDatabase = client.State.DatabaseOf(Number)?.Prefix ?? default;
        if (!prefixOfKey.SequenceEqual(prefixOfClientDatabase.Span))
        {
            return false;
        }

        // Cluster clients subscribe at every master, because in Redis Cluster a master announces only its own keys.
        if (client.Ends.IsCluster && !client.Masters.Of(Slot.Of(Key.Span)).IsSelf)
        {
            return false;
        }

        return client.Served.Authorizer is not { Mode: AuthMode.On } authorizer
            || authorizer.HasPermission(client.State.Caller, isWrite: false, Key.Span);
    }
}
