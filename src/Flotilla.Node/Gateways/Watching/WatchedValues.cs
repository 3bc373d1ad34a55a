using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards.State.Watching;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// Completes the replies that an <see cref="EventFeed"/> gets. Replicas leave long values out of them, so this class fetches each such
/// value if a watch wants it. A value that no replica has any more stays omitted.
/// </summary>
/// <param name="sources">Asks the replicas.</param>
/// <param name="isWanted">Whether any watch needs the value of a key.</param>
internal sealed class WatchedValues(IWatchSources sources, Func<ReadOnlyMemory<byte>, bool> isWanted) : IWatchSources
{
    /// <summary>All watches wait for the shard's later events meanwhile, so the fetch is not retried for long.</summary>
    private const double RetryForMs = 50;

    /// <summary>How many values are fetched at a time. Their sizes are unknown until they arrive.</summary>
    private const int ValuesAtOnce = 16;

    /// <inheritdoc/>
    public async ValueTask<WatchReply> RequestAsync(
        ShardRoute route, WatchPull pull, int waitMs, bool forward, Instant deadline, CancellationToken cancellation)
    {
        var reply = await sources.RequestAsync(route, pull, waitMs, forward, deadline, cancellation);
        if (!reply.Events.Any(static change => change.IsValueOmitted))
        {
            return reply;
        }

        var events = reply.Events.ToArray();
        var foundBytes = 0L;
        var lacking = Enumerable.Range(0, events.Length).Where(i => events[i].IsValueOmitted && isWanted(events[i].Key));
        foreach (var indexes in lacking.Chunk(ValuesAtOnce))
        {
            await Task.WhenAll(indexes.Select(async i => events[i] = await CompleteAsync(events[i])));
            foundBytes += indexes.Sum(i => (long)events[i].Value.Length);

            // The later events are left for the next request. If a value is lost, its watches will have left the feed by then.
            if (foundBytes >= pull.MaxBytes || indexes.Any(i => events[i].IsValueOmitted))
            {
                var last = indexes[^1];
                return reply with { Events = events[..(last + 1)], Reached = events[last].After };
            }
        }

        return reply with { Events = events };

        async Task<ShardEvent> CompleteAsync(ShardEvent change)
        {
            var onlyThisEvent = new WatchPull(PullKind.Events, change.Before, new EventFilter(change.Key, IsKey: true), MaxBytes: 1);
            var giveUpAt = NodeClock.Now.PlusMs(RetryForMs);
            var fetched = await sources.RequestAsync(route, onlyThisEvent, waitMs: 1, forward, giveUpAt, cancellation);
            return fetched.Events is [var first, ..] && first.After == change.After ? first : change;
        }
    }
}
