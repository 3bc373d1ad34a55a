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

    private const int ReadRecordMs = 1000;

    /// <summary>How many values are looked for at a time. Their sizes are unknown until they arrive.</summary>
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
            if (lost.Rescued is { } rescued && rescued.TryFind(in change, out var value))
            {
                return WithValue(change, value);
            }

            var onlyThisEvent = new WatchPull(PullKind.Events, change.Before, new EventFilter(change.Key, IsKey: true), MaxBytes: 1);
            var giveUpAt = NodeClock.Now.PlusMs(RetryForMs);
            var fetched = await sources.RequestAsync(route, onlyThisEvent, waitMs: 1, forward, giveUpAt, cancellation);
            return fetched.Events is [var first, ..] && first.After == change.After ? first : await CompleteFromRecordAsync(change);
        }
    }

    private static ShardEvent WithValue(ShardEvent change, ReadOnlyMemory<byte> value) =>
        change with { Value = value, IsValueOmitted = false };

    private async ValueTask<ShardEvent> CompleteFromRecordAsync(ShardEvent change)
    {
        if (lost.Records is null)
        {
            return change;
        }

        var answer = await lost.Records.GetAsync(change.Key, CallOptions.Default with { TimeoutMs = ReadRecordMs, IsNoTouch = true });
        var record = answer.Result;

        // The event of a Redis collection has only a part of the record's value.
        var isString = RecordTypes.Of(record.Value.Span) == RecordType.String;
        return record.Code == ResultCode.Ok && record.Version == change.Version && isString ? WithValue(change, record.Value) : change;
    }
}
