using Flotilla.Contracts.Http;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.State.Quotas;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways;

/// <summary>Builds the cluster status that users see, as this process knows it. Any thread may call it.</summary>
/// <param name="cluster">The shards and nodes.</param>
/// <param name="network">The streams to other processes.</param>
/// <param name="survey">What placement knows of the nodes.</param>
internal sealed class ClusterStatusSource(ClusterState cluster, PeerTransport network, FleetSurvey survey)
{
    /// <summary>What placement knows of the nodes.</summary>
    public FleetSurvey Survey => survey;

    /// <inheritdoc cref="ClusterStatus.Placement"/>
    public required Func<PlacementDocument?> Placement { get; init; }

    /// <inheritdoc cref="ClusterStatus.Quotas"/>
    public Func<QuotaTable> Quotas { get; init; } = static () => QuotaTable.Empty;

    /// <summary>The process has no replicas.</summary>
    public bool IsRouter { get; init; }

    /// <summary>Milliseconds since the oldest information in the status was learned.</summary>
    public required Func<long> AgeMs { get; init; }

    /// <summary>The problems of this process.</summary>
    public required Func<IEnumerable<StatusProblem>> Problems { get; init; }

    /// <summary>See <see cref="ClusterStatus.LastBackup"/>.</summary>
    public Func<LastBackupDocument?>? LastBackup { get; init; }

    /// <summary>See <see cref="ClusterStatus.StalledBecause"/>.</summary>
    public Func<string?>? StalledBecause { get; init; }

    /// <summary>See <see cref="ClusterStatus.SlotsWithoutOwner"/>.</summary>
    public Func<int> SlotsWithoutOwner { get; set; } = static () => 0;

    /// <summary>How full the memory is; null for a router.</summary>
    public Func<MemoryStatus>? Memory { get; init; }

    /// <summary>Whether the cluster began with one node. As long as it has no other node, missing replicas are not a problem.</summary>
    public bool BeganAlone { get; init; }

    /// <inheritdoc cref="NodeState.WasConverted"/>
    public bool WasConverted { get; init; }

    /// <summary>The current status of the cluster.</summary>
    public ClusterStatus Now
    {
        get
        {
            var table = cluster.Table;
            var processes = network.LivingProcesses();
            var nodes = Nodes(table, processes);
            var preferred = table.PreferredLeaders;
            var shards = table.Shards.Select(route => Shard(route, preferred.GetValueOrDefault(route.Shard))).ToArray();
            var desiredReplicas = BeganAlone && nodes.Count == 1 ? null : survey.Replicas;
            return new ClusterStatus(
                cluster.Self, IsRouter, table.ClusterId, nodes, shards,
                [.. table.Shards.Select(static route => route.Local?.Status).OfType<ReplicaStatus>()], AgeMs(), [.. Problems()])
            {
                Routers = cluster.Routers,
                StalledBecause = StalledBecause?.Invoke(),
                SlotsWithoutOwner = SlotsWithoutOwner(),
                Memory = Memory?.Invoke(),
                LastBackup = LastBackup?.Invoke(),
                HighestShard = cluster.HighestShard,
                Replicas = desiredReplicas,
                Redundancy = () => survey.RedundancyFor(desiredReplicas),
                MissingReplicas = IsRouter ? [] : [.. table.Shards.Where(LacksReplica).Select(static route => route.Shard)],
                IsDrained = !IsRouter && survey.IsDrainedHere,
                Placement = Placement,
                Quotas = Quotas(),
                IsBetweenConversionAndFinish = WasConverted && cluster.Level < FormatLevel.Newest,
                Upgrade = shards.Length == 0
                    ? null
                    : UpgradeStatus.Of(
                        nodes,
                        shards,
                        [.. processes.Where(static process => process.IsRouter).Select(static process => (process.Node, process.Release))]),
            };
        }
    }

    /// <summary>Whether a node was removed and is down. The status does not list such a node.</summary>
    public bool IsGone(NodeId node) => IsGone(cluster.Table, node);

    private bool LacksReplica(ShardRoute route) => route.Local is null && route.Voters.Contains(cluster.Self);

    private List<NodeStatus> Nodes(RoutingTable table, IReadOnlyList<Hello> processes)
    {
        var nodes = new List<NodeStatus>();
        foreach (var (id, addresses) in cluster.Nodes)
        {
            if (IsGone(table, id))
            {
                continue; // Users need not see nodes that were removed and are down.
            }

            var isSelf = id == cluster.Self;
            nodes.Add(new NodeStatus(id, addresses.Http, addresses.Rpc ?? "", addresses.Redis?.Single, cluster.IsAlive(id))
            {
                RespCluster = addresses.Redis?.Cluster,
                RespSentinel = addresses.Redis?.Sentinel,
                RespReplica = addresses.Redis?.Replica,
                IsShuttingDown = cluster.IsShuttingDown(id),
                Zone = cluster.ZoneOf(id),
                Release = isSelf ? Release.Own : processes.FirstOrDefault(process => !process.IsRouter && process.Node == id)?.Release,
                ClockAheadMs = isSelf ? 0 : network.LinkOf(id)?.Session?.ClockAheadMs,
            });
        }

        return nodes;
    }

    private ShardStatus Shard(ShardRoute route, NodeId preferred)
    {
        var leader = route.Leader;
        var members = route.Members;
        var facts = route.Facts;

        // A leader that is down is shown as none. Its name would tell the operator that the shard serves.
        var livingLeader = !leader.Leader.IsNone && cluster.IsAlive(leader.Leader) ? leader.Leader : default;
        return new ShardStatus(
            route.Shard,
            ClusterState.NameOf(facts.State),
            ClusterState.NameOf(facts.Mode),
            livingLeader,
            leader.Term,
            members.Voters,
            members.Learners,
            facts.InSync ?? members.Voters,
            [.. facts.Slots.Ranges().Select(static range => ((int)range.First.Value, (int)range.Last.Value))],
            facts.Version.ToString(),
            route.Local?.Status.Moves ?? facts.Moves)
        {
            Preferred = preferred,
            Transfers = livingLeader.IsNone ? [] : [.. facts.Transfers.Select(TransferSummary.Of)],
            IsOpen = facts.IsOpen,
            Level = members.Level,
            Ring = facts.Ring.Version,
            IsPaused = facts.Ring.IsPaused,
        };
    }

    /// <summary>The node is down and in no shard: it was removed or replaced, or has stopped cleanly.</summary>
    private bool IsGone(RoutingTable table, NodeId node)
    {
        if (cluster.IsAlive(node))
        {
            return false;
        }

        var hasLeft = cluster.AvoidsLeadership(node)
            || (cluster.ZoneOf(node) is not null && survey.Silences.IsGone(node))
            || table.Shards.Any(route => route.Members.Removed.Any(member => member.Id == node));
        return hasLeft && !table.Shards.Any(route => route.Members.Contains(node));
    }
}
