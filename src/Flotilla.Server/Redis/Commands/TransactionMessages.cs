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
    /// <returns>A changed copy of the commands; null if there is no message that the log can carry.</returns>
    public static async ValueTask<TransactionCommand[]?> AttachAsync(RedisClient client, TransactionCommand[] commands)
    {
        if (!Array.Exists(commands, static queued => queued.Entry.Publishes)
            || !Array.Exists(commands, static queued => queued.Data is { IsLogged: true }))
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
}
