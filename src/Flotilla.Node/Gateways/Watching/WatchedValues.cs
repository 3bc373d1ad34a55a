using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards.State.Watching;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// Completes the replies that an <see cref="EventFeed"/> gets. Replicas leave long values out of them, so this class fetches each such
/// event again, with its value, if a watch wants it. The value stays omitted if no replica provides it soon.
/// </summary>
/// <param name="sources">Asks the replicas.</param>
/// <param name="isWanted">Whether any watch needs the value of a key.</param>
internal sealed class WatchedValues(IWatchSources sources, Func<ReadOnlyMemory<byte>, bool> isWanted) : IWatchSources
{
    /// <summary>All watches wait for the shard's later events meanwhile, so the fetch is not retried for long.</summary>
    private const double RetryForMs = 50;

    /// <inheritdoc/>
    public async ValueTask<WatchReply> RequestAsync(
        ShardRoute route, WatchPull pull, int waitMs, bool forward, Instant deadline, CancellationToken cancellation)
    {
        var reply = await sources.RequestAsync(route, pull, waitMs, forward, deadline, cancellation);
        if (!reply.Events.Any(static change => change.IsValueOmitted))
        {
            return reply;
        }

        return reply with { Events = await Task.WhenAll(reply.Events.Select(WithValueIfWantedAsync)) };

        async Task<ShardEvent> WithValueIfWantedAsync(ShardEvent change)
        {
            if (!change.IsValueOmitted || !isWanted(change.Key))
            {
                return change;
            }

            var onlyThisEvent = new WatchPull(PullKind.Events, change.Before, new EventFilter(change.Key, IsKey: true), MaxBytes: 1);
            var giveUpAt = NodeClock.Now.PlusMs(RetryForMs);
            var fetched = await sources.RequestAsync(route, onlyThisEvent, waitMs: 1, forward, giveUpAt, cancellation);
            return fetched.Events is [var first, ..] && first.After == change.After ? first : change;
        }
    }
}
