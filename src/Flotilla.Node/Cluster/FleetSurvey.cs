using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Shards.Hosting.Memory;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Cluster;

/// <summary>
/// Collects what this process knows of all nodes (the fleet) and of the shards' members, as input for <see cref="PlacementRule"/>, which
/// decides where replicas should be. Any thread.
/// </summary>
/// <param name="cluster">The nodes and shards.</param>
/// <param name="transport">The streams to the nodes.</param>
/// <param name="goneAfter">Returns the silence after which a node is gone; null for never.</param>
/// <param name="maintenanceLeft">Returns how much longer a node is in maintenance; zero if it is not.</param>
internal sealed class FleetSurvey(
    ClusterState cluster, PeerTransport transport, Func<NodeId, TimeSpan?> goneAfter, Func<NodeId, TimeSpan> maintenanceLeft)
{
    /// <summary>How long each node has been silent. The owner starts it.</summary>
    public Silences Silences { get; } =
        new(cluster, goneAfter, maintenanceLeft, node => transport.LinkOf(node)?.Session?.Remote.BootNumber);

    /// <summary>How many voters a shard should have; null if that is not known or not fixed.</summary>
    public int? Replicas { get; set; }

    /// <summary>Returns the bytes of the largest replica that fits at a node. A router knows no limit.</summary>
    public Func<NodeId, long> FreeSpaceAt { get; init; } = static _ => long.MaxValue;

    /// <summary>Returns how many bytes of records fit into some disk space. Only a node knows how well the records compress.</summary>
    public Func<long, long> RecordBytesIn { get; init; } = static diskBytes => diskBytes;

    /// <summary>Whether an operator has paused healing and balancing.</summary>
    public required Func<bool> IsPaused { get; init; }

    /// <summary>Whether a node has permission to hold replicas.</summary>
    public required Func<NodeId, bool> MayHoldReplicas { get; init; }

    /// <summary>Whether an operator has asked to drain this node.</summary>
    public bool IsDrainedHere
    {
        get
        {
            var self = cluster.Self;
            var shards = cluster.Table.Shards;
            return !shards.Any(route => route.Members.Contains(self))
                && shards.Any(route => Of(route).HasRemoved(self, cluster.DirectoryOf(self)));
        }
    }

    /// <summary>Whether a node is in no shard, and has been silent for a week.</summary>
    public bool IsForgotten(NodeId node) =>
        Silences.Of(node) >= TimeSpan.FromDays(7) && !cluster.Table.Shards.Any(route => route.Members.Contains(node));

    /// <summary>All nodes, with their replicas according to the routing table.</summary>
    public Fleet Take() => new(
        cluster.Nodes.Keys.Where(node => cluster.TraitsOf(node) is not null).Select(NodeOf), [.. cluster.Table.Shards.Select(Of)])
    {
        Replicas = Replicas ?? 0,
        AutoBalances = cluster.Access.State.IsKnown && !IsPaused(),
    };

    /// <summary>A shard's membership according to the routing table.</summary>
    public ShardMembership Of(ShardRoute route) => Of(route, route.Members, static _ => default);

    /// <summary>A shard with these members, and with their data directories as far as they are known.</summary>
    public ShardMembership Of(ShardRoute route, ShardMembers members, Func<NodeId, Incarnation> directoryOf)
    {
        NodeId[] silent = [.. members.Voters.Concat(members.Learners).Where(node => !Silences.Answers(node, directoryOf(node)))];
        return new ShardMembership(route.Shard, members.Voters, members.Learners, members.Removed)
        {
            Moving = members.Moving,
            Drained = members.Drained,
            Silent = silent,
            Gone = Array.FindAll(silent, node => Silences.IsGone(node, directoryOf(node))),
            Impaired = [.. members.Voters.Except(silent).Where(IsImpaired)],
            Full = [.. members.Voters.Except(silent).Where(node => cluster.TraitsOf(node) is { IsFull: true })],
            MovesSlots = route.Facts.Moves.Count > 0,
        };
    }

    /// <summary>How many shards are less safe than they should be; null while no shard is known.</summary>
    /// <param name="replicas">How many voters a shard should have; null for as many as it has.</param>
    public Redundancy? RedundancyFor(int? replicas)
    {
        var shards = cluster.Table.Shards
            .Where(static route => route.Voters.Count > 0 && route.Facts.State != ShardState.Joining).Select(Of).ToList();
        if (shards.Count == 0)
        {
            return null;
        }

        var fleet = Take();
        return new Redundancy(
            shards.Count(shard => shard.Working.Count() < (replicas ?? shard.Voters.Count)),
            shards.Count(shard => !fleet.SurvivesZone(shard)),
            fleet.Zones.Names.Count);
    }

    private bool IsImpaired(NodeId node) =>
        cluster.TraitsOf(node) is { IsFull: true } or { IsStalled: true } || Silences.FailuresOf(node).IsCrashLoop;

    private FleetNode NodeOf(NodeId node)
    {
        var traits = cluster.TraitsOf(node) ?? default(NodeTraits);
        return new FleetNode(node, cluster.DirectoryOf(node), traits.Zone)
        {
            Answers = Silences.Answers(node, directory: default),
            TakesReplicas = IsWilling(node) && MayHoldReplicas(node) && !Silences.IsGone(node) && !Silences.IsInMaintenance(node),
            IsUnstable = Silences.FailuresOf(node).IsUnstable,
            IsFull = traits.IsFull,
            IsCrowded = traits.IsCrowded,
            UsableSpace = FreeSpaceAt(node),
            SpareBytes = traits.Zone is null ? long.MaxValue : RecordBytesIn(traits.SpareBytes),
        };
    }

    /// <summary>Whether a node's own state allows it to take new replicas.</summary>
    private bool IsWilling(NodeId node)
    {
        if (node == cluster.Self)
        {
            return !cluster.AvoidsLeadershipHere && Replicas is not null;
        }

        if (!transport.IsAlive(node) || cluster.AvoidsLeadership(node))
        {
            return false;
        }

        // The node needs free memory and an RPC address, and must not be a process for a single shard.
        return transport.LinkOf(node)?.Session is { Space.MemoryPercent: < MemoryLevels.WarningPercent } session
            && session.Remote is { Rpc: not null, OnlyShard: null };
    }
}
