using Flotilla.Raft;
using Flotilla.Shards.Hosting.Modes;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Calls;

/// <summary>
/// Chooses the node for each attempt of a call, from the routing information of this process. The key's slot selects the shard. The attempt
/// then goes to the local replica if that can serve it, and otherwise to the shard's leader. For a shard in a leaderless mode,
/// <see cref="VoterTargets"/> chooses.
/// </summary>
public sealed class Targets(ICluster cluster) : ITargets
{
    // How long the stream to the leader may be down before another node is asked to relay the call.
    private const double RelayAfterMs = 50;

    // A tail that hangs must not hold up reads for longer than an election would.
    private const double TailTimeoutMs = 300;

    private readonly VoterTargets _voters = new(cluster);

    /// <inheritdoc/>
    public Target Choose(in ReplicaRequest request, NodeId hint, int attempt)
    {
        // Read the change notification before the routes, so that no change in between is missed.
        var tableNews = cluster.News;

        // A call is bound to a shard if an attempt may have been executed there. It goes there even if the shard is retired, because the
        // shard says where the slot went.
        var route = request.Shard == default ? cluster.Of(request.Command.Key.Span) : cluster.Of(request.Shard);
        if (route is null)
        {
            return new Target(Location.Nowhere, null, default) { News = tableNews, TableNews = tableNews, WaitMs = double.MaxValue };
        }

        var (knownLeader, leaderNews) = route.Leader;
        var isLeaderless = request.AsOpen ?? (route.EpochVoters.Count > 0);
        var leader = hint.IsNone ? knownLeader : hint;
        var target = isLeaderless ? _voters.Choose(request, route, attempt) : ChooseForRaftLog(request, route, leader, attempt);

        // If the table has changed meanwhile, it may have replaced the route, whose change notification would then never fire.
        return target with { News = ReferenceEquals(tableNews, cluster.News) ? leaderNews : tableNews, TableNews = tableNews };
    }

    /// <summary>
    /// The node to which a process without its own replica first sends a read: in chain mode the tail, which takes load off the leader;
    /// none in other modes. The tail gets its read index from the leader like any follower. If that fails, the next attempt goes to the
    /// leader.
    /// </summary>
    internal static NodeId TailFor(IRoute route, NodeId leader)
    {
        if (route.Mode != ShardMode.Chain || leader.IsNone)
        {
            return default;
        }

        var tail = ChainOrder.TailOf(leader, route.InSync ?? route.Voters);
        return tail == leader ? default : tail;
    }

    /// <summary>
    /// Chooses the target for a shard that uses its Raft log. In order of preference: the local replica, the tail of a chain (for reads),
    /// the leader, or another voter that relays the call.
    /// </summary>
    private Target ChooseForRaftLog(in ReplicaRequest request, IRoute route, NodeId leader, int attempt)
    {
        if (RunsHere(request, route, leader, attempt))
        {
            return new Target(Location.Here, route, leader)
            {
                // If a read fails at a follower, the leader is tried without a pause. All other retries back off.
                WaitMs = request.IsWrite || leader.IsNone || leader == cluster.Self ? null : 0,
            };
        }

        if (!request.Forward)
        {
            return new Target(Location.Elsewhere, route, MayLead(route, leader) ? leader : default);
        }

        var isFirstAttemptOfRead = !request.NeedsLeader && attempt == 0;
        if (isFirstAttemptOfRead && TailFor(route, leader) is { IsNone: false } tail && cluster.Reaches(tail))
        {
            return new Target(Location.There, route, leader) { Node = tail, AnyReplica = true, WaitMs = 0, TimeoutMs = TailTimeoutMs };
        }

        if (!leader.IsNone && cluster.Reaches(leader))
        {
            return new Target(Location.There, route, leader);
        }

        // The leader is unknown or unreachable. Another voter can answer a stale read at once, and can relay the retry of any other call.
        if ((request.Stale || attempt > 0) && AnotherVoterOf(route, leader) is { IsNone: false } other)
        {
            // If no leader is known, that node may be the previous leader, which stopped responding. So the attempt ends when another node
            // leads.
            return new Target(Location.There, route, leader) { Node = other, AnyReplica = !leader.IsNone };
        }

        return leader.IsNone
            ? new Target(Location.Nowhere, route, leader) { WaitMs = double.MaxValue }
            : new Target(Location.Nowhere, route, leader)
            {
                WaitMs = RelayAfterMs,
                Why = $"node {leader}, the last known leader of shard {route.Shard}, can't be reached",
            };
    }

    /// <summary>Whether this attempt goes to the replica on this node: a write if it leads, a read also if it follows.</summary>
    private bool RunsHere(in ReplicaRequest request, IRoute route, NodeId leader, int attempt)
    {
        if (leader == cluster.Self && route.IsHere)
        {
            return true;
        }

        if (!route.ReadsHere)
        {
            return false;
        }

        if (request.Stale && attempt == 0)
        {
            return true;
        }

        if (request.NeedsLeader || !request.Forward || route.IsCatchingUpHere)
        {
            return false;
        }

        // A follower gets its read index from the leader. If it could not, the next attempt goes to the leader itself. So attempts
        // alternate between this replica and the leader. While no leader is known, only the first attempt runs here.
        return leader.IsNone ? attempt == 0 : attempt % 2 == 0;
    }

    /// <summary>
    /// Whether to redirect a client to this leader. A leader that this process can't reach may still serve clients, but only if a majority
    /// of the voters is up.
    /// </summary>
    private bool MayLead(IRoute route, NodeId leader) =>
        !leader.IsNone && (cluster.Reaches(leader) || route.Voters.Count(IsUp) > route.Voters.Count / 2);

    private bool IsUp(NodeId node) => node == cluster.Self || cluster.Reaches(node);

    /// <summary>
    /// A reachable voter other than the leader and this node, or none. Any replica can serve a stale read or relay a call.
    /// </summary>
    private NodeId AnotherVoterOf(IRoute route, NodeId leader)
    {
        foreach (var voter in route.Voters)
        {
            if (voter != leader && voter != cluster.Self && cluster.Reaches(voter))
            {
                return voter;
            }
        }

        return default;
    }
}
