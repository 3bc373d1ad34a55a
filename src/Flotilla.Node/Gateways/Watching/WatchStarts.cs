using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>Where a watch starts, or why it can't start. Exactly one of the two is set.</summary>
internal readonly record struct WatchStart(WatchPosition? Position, WatchOpening? Refusal);

/// <summary>
/// Finds the position at which a watch starts. A new watch starts at the present end of each shard's events. A watch that resumes brings a
/// cursor, and this class checks that all events after the cursor still exist. In a cursor, the position <c>Over</c> marks a retired shard
/// whose events the client has seen completely.
/// </summary>
internal sealed class WatchStarts(ClusterState cluster, IWatchSources sources, TimeSpan timeout)
{
    /// <summary>How many retired shards a cursor keeps although it no longer needs them: the ones with the highest numbers.</summary>
    private const int MaxRetiredInCursor = 16;

    private const double UnknownShardPauseMs = 100;

    // When a node fails, thousands of its watches resume here at once. Each needs memory while it reads ahead.
    private readonly Turns _readAheadTurns = new(64);

    /// <summary>Finds the start of a watch, within the timeout of a request.</summary>
    /// <remarks>
    /// The shards report their ends at different times. If a slot moves in between, the start may lie before the last events of the old
    /// owner, but after the notice that makes the watch read those first. So a new watch asks again, until no shard has accepted slots
    /// between two rounds. Every slot that a shard has then was frozen at its old owner before the last round began.
    /// </remarks>
    /// <exception cref="OperationCanceledException">Cancelled.</exception>
    public async ValueTask<WatchStart> FindAsync(WatchRequest request, CancellationToken cancellation)
    {
        var search = NewSearch(request, cancellation);
        var start = await FindOnceAsync(search);
        while (request.From is null && start.Position is { Shards.Count: > 1 } earlier)
        {
            start = await FindOnceAsync(search);
            if (start.Position is not { } later || await IsFreeOfArrivalsAsync(earlier, later, search))
            {
                break;
            }

            if (search.MsLeft <= 0)
            {
                return Refused(WatchOutcome.NoQuorum, "no event was missed, try again: slots kept moving while the watch was starting");
            }
        }

        return start;
    }

    /// <summary>Finds a position after all events so far. It is not fit as the start of a client's watch.</summary>
    /// <exception cref="OperationCanceledException">Cancelled.</exception>
    public ValueTask<WatchStart> FindEndAsync(CancellationToken cancellation) =>
        FindOnceAsync(NewSearch(new WatchRequest(default, From: null), cancellation));

    private Search NewSearch(WatchRequest request, CancellationToken cancellation) =>
        new(request, NodeClock.Now.PlusMs(timeout.TotalMilliseconds), cancellation);

    private async ValueTask<WatchStart> FindOnceAsync(Search search)
    {
        var request = search.Request;
        var table = await CompleteTableAsync(search);
        if (!table.IsComplete)
        {
            return Refused(
                WatchOutcome.NoQuorum,
                "this process has not learned yet which shards own all the slots: too few nodes of the cluster have answered it");
        }

        var cursor = Cursor.None;
        if (request.From is { } text)
        {
            if (!WatchCursor.TryDecode(text, out var clusterId, out var positions, out var groupsDigest))
            {
                return Refused(WatchOutcome.BadCursor, "The cursor is not valid: use the complete id of an event.");
            }

            if (clusterId != table.ClusterId)
            {
                return Compacted("The cursor belongs to another cluster.");
            }

            cursor = new Cursor(positions, groupsDigest);
        }

        if (!request.Forward && table.Shards.FirstOrDefault(static route => route.Serving is null) is { } remote)
        {
            return RefusedWithoutForwarding(remote);
        }

        table = await WaitForShardsOfCursorAsync(table, cursor, search);
        return OtherShardsRefusal(table, cursor) ?? await AskShardsAsync(table, cursor, search);
    }

    private static WatchStart Refused(WatchOutcome outcome, string detail) => new(null, new WatchOpening(outcome, null, detail));

    private static WatchStart Compacted(string why) =>
        Refused(WatchOutcome.Compacted, $"{why} Read the records again, and watch without \"from\".");

    private WatchStart Unserved(ShardRoute route, string lacks) => Refused(
        WatchOutcome.NoQuorum, cluster.WithMissing($"no event was missed, try again: shard {route.Shard} had {lacks}", route));

    private static WatchStart At(RoutingTable table, IEnumerable<ShardPosition> shards) =>
        new(new WatchPosition(table.ClusterId, [.. shards]), null);

    private WatchStart RefusedWithoutForwarding(ShardRoute remote)
    {
        var leader = remote.Leader.Leader;
        if (leader.IsNone || !cluster.IsAlive(leader))
        {
            return Unserved(remote, "no leader that answers");
        }

        var detail = $"this node has no voting replica of shard {remote.Shard}";
        return new WatchStart(null, new WatchOpening(WatchOutcome.NotLeader, null, detail, leader, cluster.HttpOf(leader)));
    }

    /// <summary>Refuses a cursor whose shard numbers now belong to other shards. Null if they don't.</summary>
    private WatchStart? OtherShardsRefusal(RoutingTable table, Cursor cursor)
    {
        // A retired shard may still be in this node's table, which does no harm. A new shard with the same number does.
        if (table.Shards.FirstOrDefault(route => cursor.Over.Contains(route.Shard) && cluster.ReusesNumber(route)) is { } other)
        {
            return Compacted($"The cursor belongs to another shard with the number {other.Shard}.");
        }

        var presentDigest = WatchCursor.GroupsOf(cursor.Unfinished, shard => table.OfAny(shard)?.Group ?? default);
        var hasOtherGroups = cursor.GroupsDigest != 0 && cursor.GroupsDigest != presentDigest;
        return hasOtherGroups ? Compacted("The cursor names a shard that no longer exists.") : null;
    }

    /// <summary>
    /// Asks each shard where its events end. A watch with a cursor needs that too: a cursor beyond the end shows that the cluster was
    /// restored to an older state.
    /// </summary>
    private async Task<WatchStart> AskShardsAsync(RoutingTable table, Cursor cursor, Search search)
    {
        ShardRoute[] living = [.. table.Shards.Where(route => !cursor.Over.Contains(route.Shard))];
        var pull = new WatchPull(PullKind.End, default, default, MaxBytes: 1);
        var waitMs = (int)Math.Clamp(search.MsLeft, 1, 1000);
        var replies = await Task.WhenAll(living.Select(route => RequestAsync(route, pull, waitMs, search)));
        var ends = new List<ShardPosition>();
        foreach (var (route, reply) in living.Zip(replies))
        {
            if (reply.Code == PullCode.InRegisters)
            {
                return Refused(
                    WatchOutcome.UnsupportedInMode,
                    $"shard {route.Shard} is in a register mode (quorum or async), which has no events: "
                        + "watch once it is in raft, sync or chain; an earlier cursor can then be resumed");
            }

            if (reply.Code != PullCode.Ok)
            {
                return Unserved(route, "no leader that confirmed where its events end");
            }

            ends.Add(ShardPosition.In(route, reply.Reached));
        }

        return search.Request.From is null ? At(table, ends) : await ResumeAsync(table, cursor, ends, search);
    }

    /// <summary>Whether it is certain that no shard has accepted slots between two positions.</summary>
    private async Task<bool> IsFreeOfArrivalsAsync(WatchPosition earlier, WatchPosition later, Search search)
    {
        var ranges = later.Shards.Where(end => !earlier.HasReached(in end))
            .Select(end => new UnreadEvents(end.Route!, earlier.Of(end.Shard).At, end.At)).ToList();
        var readAhead = await ReadAheadAsync(ranges, search);
        return Array.TrueForAll(readAhead, static read => read is { Code: PullCode.Ok, Arrivals: [] });
    }

    /// <summary>Starts at a cursor, unless the watch can't continue from there without a gap, or not now.</summary>
    private async Task<WatchStart> ResumeAsync(RoutingTable table, Cursor cursor, List<ShardPosition> ends, Search search)
    {
        // A shard that the cursor does not name is new, and starts at position zero.
        var ranges = ends.ConvertAll(end => new UnreadEvents(end.Route!, cursor.PositionIn(end.Shard), end.At));
        foreach (var (shard, at) in cursor.Unfinished.Where(position => table.Of(position.Shard) is null))
        {
            // The shard has retired since the cursor was made, but its replicas still answer for a while.
            if (table.OfAny(shard) is not { } retired)
            {
                return Compacted($"The cursor names shard {shard}, which no longer exists.");
            }

            ranges.Add(new UnreadEvents(retired, From: at, To: EventPosition.Over));
        }

        if (ranges.Find(static range => range.From > range.To) is { } pastEnd)
        {
            return Compacted($"The cursor is past the end of shard {pastEnd.Route.Shard}'s log: this is not the data that was watched.");
        }

        var readAhead = await ReadAheadAsync(ranges, search);
        foreach (var (range, (code, arrivals)) in ranges.Zip(readAhead))
        {
            var shard = range.Route.Shard;
            if (code != PullCode.Ok)
            {
                return code == PullCode.Compacted
                    ? Compacted($"Shard {shard} no longer has all events after the cursor.")
                    : Unserved(range.Route, "no replica that confirmed that it has the events after the cursor");
            }

            foreach (var came in arrivals)
            {
                var isSourceRead = cursor.Over.Contains(came.Source)
                    || ranges.Exists(other => came.IsFrom(other.Route.Shard, other.Route.Group));
                if (!isSourceRead && cluster.IsRetired(came.Source))
                {
                    return Compacted(
                        $"Slots moved to shard {shard} from shard {came.Source}, which no longer exists, so its events are gone.");
                }
            }
        }

        // A cursor names a retired shard only so that the watch does not wait for that shard when it meets a notice that slots came
        // from there. If no such notice is ahead, the cursor can drop the shard. But another node may not have heard of a recent
        // retirement, so the cursor keeps the retired shards with the highest numbers.
        var moveSources = readAhead.SelectMany(static read => read.Arrivals).Select(static came => came.Source);
        var stillOver = cursor.Over.Intersect(moveSources.Concat(cursor.Over.OrderDescending().Take(MaxRetiredInCursor)));
        var unfinished = ranges.Select(static range => ShardPosition.In(range.Route, range.From));
        return At(table, unfinished.Concat(stillOver.Select(ShardPosition.Over)));
    }

    private async Task<(PullCode Code, List<ShardEvent> Arrivals)[]> ReadAheadAsync(List<UnreadEvents> ranges, Search search)
    {
        using var turn = await _readAheadTurns.TakeAsync(search.Cancellation);
        var bytesPerShard = CatchUp.PlanOf(search.Request).BytesPerShard(ranges.Count);
        return await Task.WhenAll(ranges.Select(range => ReadAheadAsync(range, bytesPerShard, search)));
    }

    /// <summary>
    /// Reads ahead through one shard's events as the watch will, since older events are kept only for some keys. Returns the notices of
    /// slots that moved to the shard, or why there is no answer.
    /// </summary>
    private async Task<(PullCode Code, List<ShardEvent> Arrivals)> ReadAheadAsync(UnreadEvents range, int maxBytes, Search search)
    {
        var arrivals = new List<ShardEvent>();
        var pull = new WatchPull(PullKind.Events, range.From, search.Request.Filter, maxBytes);
        while (true)
        {
            var reply = await RequestAsync(range.Route, pull, waitMs: 1, search);
            if (reply.Code == PullCode.InRegisters)
            {
                return (PullCode.Ok, arrivals); // No event was lost. The stream will report the mode at once.
            }

            if (reply.Code != PullCode.Ok)
            {
                return (reply.Code, arrivals);
            }

            arrivals.AddRange(reply.Events.Where(static notice => notice.Kind == ShardEventKind.Came));
            if (reply.Reached <= pull.From || reply.Reached >= range.To)
            {
                return (PullCode.Ok, arrivals);
            }

            pull = pull with { From = reply.Reached };
        }
    }

    private Task<WatchReply> RequestAsync(ShardRoute route, WatchPull pull, int waitMs, Search search) =>
        sources.RequestAsync(route, pull, waitMs, search.Request.Forward, search.Deadline, search.Cancellation).AsTask();

    /// <summary>
    /// Waits while the cursor names a shard that this node has not heard of, for at most half of the remaining time. Returns the routing
    /// table that was read last.
    /// </summary>
    private async ValueTask<RoutingTable> WaitForShardsOfCursorAsync(RoutingTable table, Cursor cursor, Search search)
    {
        var waitUntil = NodeClock.Now.PlusMs(search.MsLeft / 2);
        while (cursor.Unfinished.Any(position => IsUnknown(position.Shard)) && NodeClock.Now < waitUntil)
        {
            var changed = cluster.TableChanged;
            table = cluster.Table;
            var pauseMs = Math.Min(UnknownShardPauseMs, Math.Max(1, waitUntil.MsSince(NodeClock.Now)));
            await changed.Within(TimeSpan.FromMilliseconds(pauseMs), search.Cancellation).Quietly();
            search.Cancellation.ThrowIfCancellationRequested();
        }

        return table;

        bool IsUnknown(ShardId shard) => table.OfAny(shard) is null && !cluster.IsRetired(shard);
    }

    /// <summary>Waits until the routing table has an owner for every slot, or the deadline passes.</summary>
    private async ValueTask<RoutingTable> CompleteTableAsync(Search search)
    {
        while (true)
        {
            var changed = cluster.TableChanged;
            var leftMs = search.MsLeft;
            if (cluster.Table.IsComplete || leftMs <= 0)
            {
                return cluster.Table;
            }

            await changed.Within(TimeSpan.FromMilliseconds(Math.Ceiling(leftMs)), search.Cancellation).Quietly();
            search.Cancellation.ThrowIfCancellationRequested();
        }
    }

    /// <summary>One call of <see cref="FindAsync"/>.</summary>
    private sealed record Search(WatchRequest Request, Instant Deadline, CancellationToken Cancellation)
    {
        public double MsLeft => Deadline.MsSince(NodeClock.Now);
    }

    /// <summary>The events of one shard between a cursor and the present end.</summary>
    private sealed record UnreadEvents(ShardRoute Route, EventPosition From, EventPosition To);

    /// <summary>A decoded cursor. The digest of its Raft groups detects another shard with the same number; it is 0 if missing.</summary>
    private sealed class Cursor(IReadOnlyList<(ShardId Shard, EventPosition At)> positions, uint groupsDigest)
    {
        public static Cursor None { get; } = new([], groupsDigest: 0);

        public uint GroupsDigest => groupsDigest;

        public HashSet<ShardId> Over { get; } = [.. positions.Where(IsOver).Select(static position => position.Shard)];

        public List<(ShardId Shard, EventPosition At)> Unfinished { get; } = [.. positions.Where(static position => !IsOver(position))];

        public EventPosition PositionIn(ShardId shard) => Unfinished.Find(position => position.Shard == shard).At;

        private static bool IsOver((ShardId Shard, EventPosition At) position) => position.At == EventPosition.Over;
    }
}
