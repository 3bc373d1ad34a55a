using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>Fetches the change events of a shard for a watch, from any replica that can answer.</summary>
internal interface IWatchSources
{
    /// <summary>
    /// Repeats a request until a replica answers Ok, NotYet or InRegisters, or none can have the events any more (Compacted).
    /// Returns NotServed after <paramref name="deadline"/>.
    /// </summary>
    /// <param name="route">The shard.</param>
    /// <param name="pull">The request.</param>
    /// <param name="waitMs">How long a replica may wait for events.</param>
    /// <param name="forward">Ask other nodes too.</param>
    /// <param name="deadline">When to stop; never for an open watch.</param>
    /// <param name="cancellation">Stops at once.</param>
    ValueTask<WatchReply> RequestAsync(
        ShardRoute route, WatchPull pull, int waitMs, bool forward, Instant deadline, CancellationToken cancellation);
}

/// <summary>
/// Asks the local replica if it has a leader, because it then gets new events. Otherwise it asks the leader, then the other voters.
/// A replica may have lost old events after a restart or a snapshot. Another replica may still have them.
/// </summary>
internal sealed class WatchSources(ClusterState cluster, PeerTransport transport, WatchServer? localServer, FilterAnnouncer announcer)
    : IWatchSources
{
    private const double MinPauseMs = 4;
    private const double MaxPauseMs = 100;

    /// <summary>
    /// How long to keep trying, in milliseconds, when no replica seems to have the events, before they count as gone. A replica may be
    /// unreachable only briefly, while the replicas of a retired shard are deleted after a while.
    /// </summary>
    private const double GoneAfterMs = 2000;

    private const int AnnouncementMs = 1000;

    private static readonly Task<WatchReply> Unreachable = Task.FromResult(WatchReply.Of(PullCode.NotServed));

    /// <inheritdoc/>
    public async ValueTask<WatchReply> RequestAsync(
        ShardRoute route,
        WatchPull pull,
        int waitMs,
        bool forward,
        Instant deadline,
        CancellationToken cancellation)
    {
        var pauseMs = MinPauseMs;
        var key = new ShardKey(route.Shard, route.Group.Value);
        Instant? goneSince = null;
        while (true)
        {
            cancellation.ThrowIfCancellationRequested();
            var isRetired = cluster.IsRetired(key);
            var compacted = 0; // Replicas that no longer have the events.
            var undecided = 0; // Replicas that gave no events, but may still have them.
            var candidates = Candidates(route, forward);
            AnnounceFilters(route, candidates);
            foreach (var node in candidates)
            {
                var requesting = AskNodeAsync(node, route, pull, waitMs, cancellation);
                if (requesting == Unreachable)
                {
                    continue;
                }

                var reply = await requesting;
                cancellation.ThrowIfCancellationRequested();
                if (reply.Code is PullCode.Ok or PullCode.NotYet or PullCode.InRegisters)
                {
                    route.IsOverdue = reply.IsOverdue;
                    return reply;
                }

                if (reply.Code == PullCode.Compacted)
                {
                    compacted++;
                }
                else if (reply.Code != PullCode.NotServed || !isRetired)
                {
                    undecided++; // The replica is behind or overloaded, so it may still have the events.
                }
            }

            // An unreachable replica does not count as undecided. After a restart it has only the events after its snapshot, like the
            // other replicas.
            var now = NodeClock.Now;
            var seemsGone = undecided == 0 && (compacted > 0 || isRetired);
            goneSince = seemsGone ? (goneSince ?? now) : null;
            var isCompactedEverywhere = compacted > 0 && compacted == candidates.Count;
            var hasSeemedGoneForLong = goneSince is { } since && now.MsSince(since) >= GoneAfterMs;
            if (isCompactedEverywhere || hasSeemedGoneForLong)
            {
                return WatchReply.Of(PullCode.Compacted);
            }

            var leftMs = deadline.MsSince(now);
            if (leftMs <= 0)
            {
                return WatchReply.Of(compacted > 0 ? PullCode.Compacted : PullCode.NotServed);
            }

            // Pause before the next round, but not beyond a change of leader.
            await route.Leader.Superseded
                .Within(TimeSpan.FromMilliseconds(Math.Ceiling(Math.Min(pauseMs, leftMs))), cancellation).Quietly();
            pauseMs = Math.Min(2 * pauseMs, MaxPauseMs);
        }
    }

    /// <summary>The nodes to ask, the best first.</summary>
    private List<NodeId> Candidates(ShardRoute route, bool forward)
    {
        var candidates = new List<NodeId>();
        var leader = route.Leader.Leader;
        var local = localServer is null ? null : route.Serving;
        var isLocalCurrent = local is { Status.Leader.IsNone: false };
        if (isLocalCurrent)
        {
            candidates.Add(cluster.Self);
        }

        if (forward)
        {
            if (!leader.IsNone && leader != cluster.Self)
            {
                candidates.Add(leader);
            }

            foreach (var voter in route.Voters)
            {
                if (voter != leader && voter != cluster.Self)
                {
                    candidates.Add(voter);
                }
            }
        }

        if (local is not null && !isLocalCurrent)
        {
            candidates.Add(cluster.Self);
        }

        return candidates;
    }

    /// <summary>
    /// Tells all these nodes what is watched, and not only the one that answers. Another may become the leader and apply a burst before
    /// this process turns to it.
    /// </summary>
    private void AnnounceFilters(ShardRoute route, List<NodeId> nodes)
    {
        foreach (var node in nodes)
        {
            if (node == cluster.Self)
            {
                localServer?.NoteWatched(announcer.TakeNewsFor(localServer));
            }
            else if (SessionOf(node) is { } session && announcer.TakeNewsFor(session) is [_, ..] news)
            {
                _ = AskRemoteAsync(session, route, WatchPull.Announcing(news), AnnouncementMs);
            }
        }
    }

    /// <summary>Asks one replica. Returns <see cref="Unreachable"/> if it can't be reached.</summary>
    private Task<WatchReply> AskNodeAsync(NodeId node, ShardRoute route, WatchPull pull, int waitMs, CancellationToken cancellation)
    {
        if (node == cluster.Self)
        {
            if (!pull.Filter.NeedsAllValues)
            {
                // A local replica does not copy its values, so it leaves out only those that it no longer has.
                pull = pull with { Filter = pull.Filter with { MaxValueBytes = int.MaxValue } };
            }

            return route.Hosted is { } local && localServer is not null
                ? localServer.AnswerAsync(route, local, pull, waitMs, cancellation)
                : Unreachable;
        }

        return SessionOf(node) is { } session ? AskRemoteAsync(session, route, pull, waitMs) : Unreachable;
    }

    private PeerSession? SessionOf(NodeId node) => cluster.IsAlive(node) ? transport.LinkOf(node)?.Session : null;

    private static async Task<WatchReply> AskRemoteAsync(PeerSession session, ShardRoute route, WatchPull pull, int waitMs)
    {
        // Any replica may answer, so a change of leader does not make the answer unclear.
        var call = new AwaitedReply(leaderOf: null, NodeClock.Now.PlusMs(waitMs));
        var request = CallRequest.WatchOf(0, route.Shard, waitMs, pull with { Group = route.Group });
        var (outcome, reply) = await session.ForwardAsync(call, request);
        return outcome == ForwardOutcome.Answered
            ? reply.Watch ?? WatchReply.Of(PullCode.NotServed)
            : WatchReply.Of(PullCode.Overloaded);
    }
}
