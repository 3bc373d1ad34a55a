using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// Opens watches, which stream the changes of keys to a client. A new watch starts at the present end of each shard's events. A watch that
/// resumes brings a cursor, with its position among the events of each shard. This class then checks that all events after the cursor still
/// exist. The position <c>Over</c> marks a retired shard whose events the client has seen completely.
/// </summary>
internal sealed class Watches(ClusterState cluster, IWatchSources sources, int maxWatches, TimeSpan timeout, ILogger log) : IWatches
{
    /// <summary>How many retired shards a cursor keeps although it no longer needs them: the ones with the highest numbers.</summary>
    private const int MaxRetiredInCursor = 16;

    private const double UnheardPauseMs = 100;
    private const string RestartAdvice = " Read the records again, and watch without \"from\".";

    private int _open;

    /// <inheritdoc/>
    public async ValueTask<WatchOpening> OpenAsync(WatchRequest request, CancellationToken cancellation)
    {
        if (Interlocked.Increment(ref _open) > maxWatches)
        {
            Interlocked.Decrement(ref _open);
            return new WatchOpening(
                WatchOutcome.Overloaded, null, $"This node has reached its limit of {maxWatches} watches. Try another node, "
                    + "or try again later.");
        }

        var opening = new WatchOpening(WatchOutcome.NoQuorum, null, "This node is stopping. Watch at another one.");
        try
        {
            opening = await TryOpenAsync(request, cancellation);
        }
        catch (OperationCanceledException) when (cancellation.IsCancellationRequested)
        {
            // The client has gone, so the answer is not needed.
        }
        finally
        {
            if (opening.Stream is null)
            {
                Closed();
            }
            else
            {
                NodeMetrics.Watches.Add(1);
            }
        }

        return opening;
    }

    private void Closed() => Interlocked.Decrement(ref _open);

    private async ValueTask<WatchOpening> TryOpenAsync(WatchRequest request, CancellationToken cancellation)
    {
        var deadline = NodeClock.Now.PlusMs(timeout.TotalMilliseconds);
        var table = await CompleteTableAsync(deadline, cancellation);
        if (!table.IsComplete)
        {
            return new WatchOpening(
                WatchOutcome.NoQuorum,
                null,
                "this process has not learned yet which shards own all the slots: too few nodes of the cluster have answered it");
        }

        IReadOnlyList<(ShardId Shard, EventPosition At)> cursor = [];
        var groupsDigest = 0u;
        if (request.From is { } from)
        {
            if (!WatchCursor.TryDecode(from, out var cursorClusterId, out cursor, out groupsDigest))
            {
                return new WatchOpening(
                    WatchOutcome.BadCursor, null, "The cursor is not valid: use the complete id of an event.");
            }

            if (cursorClusterId != table.ClusterId)
            {
                return new WatchOpening(WatchOutcome.Compacted, null, $"The cursor belongs to another cluster.{RestartAdvice}");
            }
        }

        if (!request.Forward && table.Shards.FirstOrDefault(static route => route.Serving is null) is { } missing)
        {
            var leader = missing.Leader.Leader;
            if (leader.IsNone || !cluster.IsAlive(leader))
            {
                return Unserved(missing, "no leader that answers");
            }

            return new WatchOpening(
                WatchOutcome.NotLeader,
                null,
                $"this node has no voting replica of shard {missing.Shard}",
                leader,
                cluster.HttpOf(leader));
        }

        table = await WaitForShardsOfCursorAsync(table, cursor, deadline, cancellation);

        // A retired shard may still be in this node's table, which does no harm. A new shard with the same number does.
        HashSet<ShardId> over = [.. cursor.Where(static c => c.At == EventPosition.Over).Select(static c => c.Shard)];
        if (table.Shards.FirstOrDefault(route => over.Contains(route.Shard) && cluster.ReusesNumber(route)) is { } other)
        {
            return new WatchOpening(WatchOutcome.Compacted, null, "The cursor belongs to another shard with the number "
                + $"{other.Shard}.{RestartAdvice}");
        }

        // The cursor has a digest of its shards' Raft groups (0 if it has none), which detects another shard with the same number.
        if (groupsDigest != 0 && groupsDigest != WatchCursor.GroupsOf(cursor, shard => table.OfAny(shard)?.Group ?? default))
        {
            return new WatchOpening(WatchOutcome.Compacted, null, $"The cursor names a shard that no longer exists.{RestartAdvice}");
        }

        ShardRoute[] living = [.. table.Shards.Where(route => !over.Contains(route.Shard))];
        var ends = await EndsAsync(living, request.Forward, deadline, cancellation);
        for (var i = 0; i < ends.Length; i++)
        {
            if (ends[i].Code == PullCode.InRegisters)
            {
                return new WatchOpening(
                    WatchOutcome.UnsupportedInMode,
                    null,
                    $"shard {living[i].Shard} is in a register mode (quorum or async), which has no events: "
                        + "watch once it is in raft, sync or chain; an earlier cursor can then be resumed");
            }

            if (ends[i].Code != PullCode.Ok)
            {
                return Unserved(living[i], "no leader that confirmed where its events end");
            }
        }

        var starts = living.Select((route, i) => (Route: route, At: ends[i].Reached)).ToList();
        if (request.From is not null)
        {
            // Resume at the cursor's positions. A shard that the cursor does not name is new, and starts at position zero. Shards that
            // have retired since the cursor was made are watched too, because their replicas still answer for a while.
            cursor = [.. cursor.Where(static c => c.At != EventPosition.Over)];
            var newlyRetired = cursor.Where(c => table.Of(c.Shard) is null).Select(c => table.OfAny(c.Shard)).OfType<ShardRoute>();
            starts = [.. living.Concat(newlyRetired).Select(route => (route, cursor.FirstOrDefault(c => c.Shard == route.Shard).At))];
            var moveSources = new HashSet<ShardId>();
            if (await CheckCursorAsync(table, cursor, starts, ends, over, moveSources, request, deadline, cancellation) is { } lost)
            {
                return lost;
            }

            // A cursor names a retired shard only so that the watch does not wait for that shard when it meets a notice that slots came
            // from there. If no such notice is ahead, the cursor can drop the shard. But another node may not have heard of a recent
            // retirement, so the cursor keeps the retired shards with the highest numbers.
            over.IntersectWith(moveSources.Concat(over.OrderDescending().Take(MaxRetiredInCursor)).ToHashSet());
        }

        return new WatchOpening(WatchOutcome.Open, new WatchStream(cluster, sources, request, starts, over, Closed, log), null);
    }

    /// <summary>
    /// Waits while the cursor names a shard that this node has not heard of, for at most half of the remaining time. Returns the routing
    /// table that was read last.
    /// </summary>
    private async ValueTask<RoutingTable> WaitForShardsOfCursorAsync(
        RoutingTable table, IReadOnlyList<(ShardId Shard, EventPosition At)> cursor, Instant deadline, CancellationToken cancellation)
    {
        var waitUntil = NodeClock.Now.PlusMs(deadline.MsSince(NodeClock.Now) / 2);
        while (cursor.Any(IsOfUnknownShard) && NodeClock.Now < waitUntil)
        {
            var changed = cluster.TableChanged;
            table = cluster.Table;
            var pauseMs = Math.Min(UnheardPauseMs, Math.Max(1, waitUntil.MsSince(NodeClock.Now)));
            await changed.Within(TimeSpan.FromMilliseconds(pauseMs), cancellation).Quietly();
            cancellation.ThrowIfCancellationRequested();
        }

        return table;

        bool IsOfUnknownShard((ShardId Shard, EventPosition At) position) =>
            position.At != EventPosition.Over && table.OfAny(position.Shard) is null && !cluster.IsRetired(position.Shard);
    }

    /// <summary>Waits until the routing table has an owner for every slot, or the deadline passes.</summary>
    private async ValueTask<RoutingTable> CompleteTableAsync(Instant deadline, CancellationToken cancellation)
    {
        while (true)
        {
            var changed = cluster.TableChanged;
            var leftMs = deadline.MsSince(NodeClock.Now);
            if (cluster.Table.IsComplete || leftMs <= 0)
            {
                return cluster.Table;
            }

            await changed
                .Within(TimeSpan.FromMilliseconds(Math.Ceiling(leftMs)), cancellation).Quietly();
            cancellation.ThrowIfCancellationRequested();
        }
    }

    // Asks each shard where its events end. A watch with a cursor needs that too: a cursor beyond the end shows that the cluster was
    // restored to an older state.
    private Task<WatchReply[]> EndsAsync(IReadOnlyList<ShardRoute> routes, bool forward, Instant deadline, CancellationToken cancellation)
    {
        var pull = new WatchPull(PullKind.End, default, default, 1);
        return Task.WhenAll(routes.Select(route => sources.RequestAsync(
            route, pull, (int)Math.Clamp(deadline.MsSince(NodeClock.Now), 1, 1000), forward, deadline, cancellation).AsTask()));
    }

    /// <summary>
    /// Returns why a watch can't continue from the cursor without a gap, or not now; null if it can. Also adds to <c>moveSources</c> each
    /// shard that is the source of a slot move after the cursor.
    /// </summary>
    private async ValueTask<WatchOpening?> CheckCursorAsync(
        RoutingTable table,
        IReadOnlyList<(ShardId Shard, EventPosition At)> cursor,
        List<(ShardRoute Route, EventPosition At)> starts,
        WatchReply[] ends,
        HashSet<ShardId> over,
        HashSet<ShardId> moveSources,
        WatchRequest request,
        Instant deadline,
        CancellationToken cancellation)
    {
        foreach (var (shard, _) in cursor)
        {
            if (table.OfAny(shard) is null)
            {
                return Compacted($"The cursor names shard {shard}, which no longer exists.");
            }
        }

        for (var i = 0; i < ends.Length; i++)
        {
            if (starts[i].At > ends[i].Reached)
            {
                return Compacted(
                    $"The cursor is past the end of shard {starts[i].Route.Shard}'s log: this is not the data that was watched.");
            }
        }

        // The living shards come first in starts, in the order of ends. The retired shards behind them have no known end.
        var batchBytes = WatchStream.BatchBytesOf(starts.Count);
        var readAhead = await Task.WhenAll(starts.Select((start, i) => ReadAheadAsync(
            start.Route,
            new WatchPull(PullKind.Events, start.At, request.Filter, batchBytes),
            i < ends.Length ? ends[i].Reached : start.At,
            request.Forward,
            deadline,
            cancellation)));
        for (var i = 0; i < readAhead.Length; i++)
        {
            var shard = starts[i].Route.Shard;
            var (code, arrivals) = readAhead[i];
            if (code != PullCode.Ok)
            {
                return code == PullCode.Compacted
                    ? Compacted($"Shard {shard} no longer has all events after the cursor.")
                    : Unserved(starts[i].Route, "no replica that confirmed that it has the events after the cursor");
            }

            foreach (var came in arrivals)
            {
                var source = came.Source;
                moveSources.Add(source);
                var isCovered = over.Contains(source) || starts.Exists(start => came.IsFrom(start.Route.Shard, start.Route.Group));
                if (!isCovered && cluster.IsRetired(source))
                {
                    return Compacted(
                        $"Slots moved to shard {shard} from shard {source}, which no longer exists, so its events are gone.");
                }
            }
        }

        return null;

        static WatchOpening Compacted(string why) => new(WatchOutcome.Compacted, null, why + RestartAdvice);
    }

    private WatchOpening Unserved(ShardRoute route, string lacks) => new(
        WatchOutcome.NoQuorum, null, cluster.WithMissing($"no event was missed, try again: shard {route.Shard} had {lacks}", route));

    /// <summary>
    /// Reads ahead through one shard's events as the watch will, since older events are kept only for some keys. Returns the notices of
    /// slots that moved to the shard, or why there is no answer.
    /// </summary>
    private async Task<(PullCode Code, List<ShardEvent> Arrivals)> ReadAheadAsync(
        ShardRoute route,
        WatchPull pull,
        EventPosition end,
        bool forward,
        Instant deadline,
        CancellationToken cancellation)
    {
        var arrivals = new List<ShardEvent>();
        while (true)
        {
            var reply = await sources.RequestAsync(route, pull, waitMs: 1, forward, deadline, cancellation);
            if (reply.Code == PullCode.InRegisters)
            {
                return (PullCode.Ok, arrivals); // No event was lost. The stream will report the mode at once.
            }

            if (reply.Code != PullCode.Ok)
            {
                return (reply.Code, arrivals);
            }

            arrivals.AddRange(reply.Events.Where(static notice => notice.Kind == ShardEventKind.Came));
            if (reply.Reached <= pull.From || reply.Reached >= end)
            {
                return (PullCode.Ok, arrivals);
            }

            pull = pull with { From = reply.Reached };
        }
    }
}
