using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Watching;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>Where a feed finds a value that the history of the replicas has dropped.</summary>
/// <param name="Rescued">The values from the replicas of this node; null at a router.</param>
/// <param name="Records">Reads a record, which has the value unless its key has changed again.</param>
internal readonly record struct LostValueSources(RescuedValues? Rescued, IGateway? Records);

/// <summary>
/// Completes the replies that an <see cref="EventFeed"/> gets. Replicas leave long values out of them, so this class finds each such value
/// if a watch wants it: among the rescued values, in a replica's history, or in the record. Otherwise the value stays omitted.
/// </summary>
/// <param name="sources">Asks the replicas.</param>
/// <param name="lost">Has the values that the replicas have dropped.</param>
/// <param name="isWanted">Whether any watch needs the value of a key.</param>
internal sealed class WatchedValues(IWatchSources sources, LostValueSources lost, Func<ReadOnlyMemory<byte>, bool> isWanted) : IWatchSources
{
    /// <summary>All watches wait for the shard's later events meanwhile, so the fetch is not retried for long.</summary>
    private const double RetryForMs = 50;

    /// <summary>The time for reading all records of one reply.</summary>
    private const double ReadRecordsForMs = 1000;

    /// <inheritdoc/>
    public async ValueTask<WatchReply> RequestAsync(
        ShardRoute route, WatchPull pull, int waitMs, bool forward, Instant deadline, CancellationToken cancellation)
    {
        var reply = await sources.RequestAsync(route, pull, waitMs, forward, deadline, cancellation);
        if (!reply.Events.Any(static change => change.IsValueOmitted))
        {
            return reply;
        }

        var events = await Task.WhenAll(reply.Events.Select(WithValueIfWantedAsync));
        var count = await ReadRecordsAsync(events, pull.MaxBytes);
        return reply with { Events = events[..count], Reached = count < events.Length ? events[count - 1].After : reply.Reached };

        async Task<ShardEvent> WithValueIfWantedAsync(ShardEvent change)
        {
            if (!LacksValue(change))
            {
                return change;
            }

            if (lost.Rescued is { } rescued && rescued.TryFind(in change, out var value))
            {
                return WithValue(change, value);
            }

            var onlyThisEvent = new WatchPull(PullKind.Events, change.Before, new EventFilter(change.Key, IsKey: true), MaxBytes: 1);
            var giveUpAt = NodeClock.Now.PlusMs(RetryForMs);
            var fetched = await sources.RequestAsync(route, onlyThisEvent, waitMs: 1, forward, giveUpAt, cancellation);
            return fetched.Events is [var first, ..] && first.After == change.After ? first : change;
        }
    }

    private static ShardEvent WithValue(ShardEvent change, ReadOnlyMemory<byte> value) =>
        change with { Value = value, IsValueOmitted = false };

    private bool LacksValue(ShardEvent change) => change.IsValueOmitted && isWanted(change.Key);

    /// <summary>
    /// Takes the values that are still missing from the records. Returns how many of the events to pass on: nothing else bounds the size of
    /// these values, so the events after <paramref name="maxBytes"/> are left for the next request.
    /// </summary>
    private async ValueTask<int> ReadRecordsAsync(ShardEvent[] events, int maxBytes)
    {
        var deadline = NodeClock.Now.PlusMs(ReadRecordsForMs);
        var readBytes = 0L;
        for (var i = 0; i < events.Length; i++)
        {
            var leftMs = (int)deadline.MsSince(NodeClock.Now);
            if (lost.Records is null || leftMs <= 0 || !LacksValue(events[i]))
            {
                continue;
            }

            var answer = await lost.Records.GetAsync(events[i].Key, CallOptions.Default with { TimeoutMs = leftMs, IsNoTouch = true });
            var record = answer.Result;

            // The event of a Redis collection has only a part of the record's value.
            var isString = RecordTypes.Of(record.Value.Span) == RecordType.String;
            if (record.Code == ResultCode.Ok && record.Version == events[i].Version && isString)
            {
                events[i] = WithValue(events[i], record.Value);
                readBytes += record.Value.Length;
                if (readBytes >= maxBytes)
                {
                    return i + 1;
                }
            }
        }

        return events.Length;
    }
}
