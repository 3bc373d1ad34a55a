using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.PubSub;
using Flotilla.Topology;

namespace Flotilla.Server.Redis.Commands;

/// <summary>
/// Turns the <c>PUBLISH</c> and <c>SPUBLISH</c> commands of a transaction that writes into data commands. Their messages then enter the log
/// with the writes, and the shard's leader publishes them. The client's node publishes only the messages that are left as they were.
/// </summary>
internal static class TransactionMessages
{
    /// <summary>Changes the commands that publish, and counts their subscribers.</summary>
    /// <param name="client">The client that sent <c>EXEC</c>.</param>
    /// <param name="commands">All commands of the transaction.</param>
    /// <param name="slots">The slots of the transaction. A null stands for a command whose keys are in several slots.</param>
    /// <returns>A changed copy of the commands; null if there is no message that the log can carry.</returns>
    public static async ValueTask<TransactionCommand[]?> AttachAsync(RedisClient client, TransactionCommand[] commands, Slot?[] slots)
    {
        if (!Array.Exists(commands, static queued => queued.Entry.Publishes) || !CanBeLogged(client, commands, slots))
        {
            return null;
        }

        // The subscribers are counted before the write, because a subscriber may leave as soon as it has the message.
        var otherNodes = client.Ends.IsCluster ? null : client.Served.Broadcast;
        var counts = new Dictionary<string, Task<int>>(StringComparer.Ordinal);
        var messages = new List<(int Index, Task<int> Count)>();
        foreach (var (i, queued) in commands.Index())
        {
            // A command for a forbidden channel is left as it is, and gets its error when this node runs it.
            if (queued.Entry.Publishes && UserLimits.Allow(client.State, queued.Command[1]))
            {
                var channel = Publishing.ChannelOf(queued.Command);
                var name = Subscribers.NameOf(channel);
                if (!counts.TryGetValue(name, out var count))
                {
                    count = PubSubCommand.CountReachedAsync(client.Server.Subscribers, otherNodes, channel);
                    counts.Add(name, count);
                }

                messages.Add((i, count));
            }
        }

        TransactionCommand[] changed = [.. commands];
        foreach (var (i, count) in messages)
        {
            changed[i] = commands[i] with { Data = DataCommand.Publish, SubscriberCount = await count };
        }

        return messages.Count > 0 ? changed : null;
    }

    private static bool CanBeLogged(RedisClient client, TransactionCommand[] commands, Slot?[] slots)
    {
        var data = Array.FindAll(commands, static queued => queued.Data is not null);
        if (!Array.Exists(data, static queued => queued.Data!.IsLogged))
        {
            return false;
        }

        // A RENAME or COPY over two slots works only as the sole command of its batch.
        if (slots is [null] && data is [{ Data.Joining: Joining.None }])
        {
            return false;
        }

        // The messages go to the shard of the first key.
        var keys = data.SelectMany(static queued => queued.Data!.KeysOf(RespArguments.Of(queued.Command)));
        var firstSlot = slots[0] ?? Slot.Of(keys.First().Span);
        return client.Server.Context.CapabilitiesOf(firstSlot).LogSupports(FormatLevel.LoggedMessages);
    }
}
