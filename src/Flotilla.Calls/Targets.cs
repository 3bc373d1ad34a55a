using Flotilla.Raft;
using Flotilla.Shards.Hosting.Modes;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Calls;

/// <summary>Chooses by what a gateway knows: the shard by the key's slot, and of its replicas the one here or the leader.</summary>
public sealed class Targets(ICluster cluster) : ITargets
{
    // How long the leader's own stream may be missing before another node is asked to pass the call on.
    private const double RelayAfterMs = 50;

    // A tail that hangs must not hold up reads for longer than an election would.
    private const double TailTimeoutMs = 300;

    private readonly VoterTargets _voters = new(cluster);

    /// <inheritdoc/>
    public Target Choose(in ReplicaRequest request, NodeId hint, int attempt)
    {
        // Read the news before what they are about, so that no change is missed in between.
        var tableNews = cluster.News;

        // A call that is bound to a shard, since an attempt may have been executed there, goes there also when the shard is gone: it says
        // where the slot went.
        var route = request.Shard == default ? cluster.Of(request.Command.Key.Span) : cluster.Of(request.Shard);
        if (route is null)
        {
            return new Target(Location.Nowhere, null, default) { News = tableNews, TableNews = tableNews, WaitMs = double.MaxValue };
        }

        var (known, news) = route.Leader;
        var isOpen = request.AsOpen ?? route.EpochVoters.Count > 0;
        var target = isOpen ? _voters.Choose(request, route, attempt) : OfLog(request, route, hint.IsNone ? known : hint, attempt);

        // If the table has changed meanwhile, it may have replaced the route, which then gets no more news.
        return target with { News = ReferenceEquals(tableNews, cluster.News) ? news : tableNews, TableNews = tableNews };
    }

    /// <summary>
    /// Whom a process without a replica of its own asks first for a read: in mode chain the tail, which spares the leader. It gets its read
    /// index from the leader as any follower; if it can't, the next attempt goes to the leader. None in other modes.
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

    private Target OfLog(in ReplicaRequest request, IRoute route, NodeId leader, int attempt)
    {
        if (RunsHere(request, route, leader, attempt))
        {
            return new Target(
                Location.Here, route, leader) { WaitMs = request.IsWrite || leader.IsNone || leader == cluster.Self ? null : 0 };
        }

        if (!request.Forward)
        {
            return new Target(Location.Elsewhere, route, MayLead(route, leader) ? leader : default);
        }

        if (!request.NeedsLeader && attempt == 0 && TailFor(route, leader) is { IsNone: false } tail && cluster.Reaches(tail))
        {
            return new Target(Location.There, route, leader) { Node = tail, AnyReplica = true, WaitMs = 0, TimeoutMs = TailTimeoutMs };
        }

        if (!leader.IsNone && cluster.Reaches(leader))
        {
            return new Target(Location.There, route, leader);
        }

        if ((request.Stale || attempt > 0) && AnotherOf(route, leader) is { IsNone: false } other)
        {
            // Without a leader, that node may be the last one, which has fallen silent. So the attempt ends when another one leads.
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

        // A follower gets its read index from the leader. If it could not, the next attempt goes to the leader itself.
        return !request.NeedsLeader && request.Forward && !route.IsCatchingUpHere && (leader.IsNone ? attempt == 0 : attempt % 2 == 0);
    }

    /// <summary>
    /// Whether a client is sent to this leader. It may serve clients although this process can't reach it, but not without a majority.
    /// </summary>
    private bool MayLead(IRoute route, NodeId leader) =>
        !leader.IsNone && (cluster.Reaches(leader) || route.Voters.Count(IsUp) > route.Voters.Count / 2);

    private bool IsUp(NodeId node) => node == cluster.Self || cluster.Reaches(node);

    /// <summary>Any replica will do for a stale read, and for passing a call on.</summary>
    private NodeId AnotherOf(IRoute route, NodeId leader)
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
