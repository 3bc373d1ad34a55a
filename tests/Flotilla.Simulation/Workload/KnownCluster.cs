using Flotilla.Calls;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation.Workload;

/// <summary>What a gateway knows of the cluster. It is often out of date, and sometimes wrong.</summary>
internal sealed class KnownCluster(World world, Workload workload, Chance chance, int number) : ICluster
{
    private readonly Routes _routes = new(world, world.Options.Moves ? chance.Fork() : new Chance(0), number);
    private readonly Dictionary<ShardId, IReadOnlyList<NodeId>> _epochVoters = [];

    /// <summary>The node that the gateway is a part of; null for a router.</summary>
    public SimulatedNode? Home { get; set; }

    /// <inheritdoc/>
    public NodeId Self => Home?.Id ?? new NodeId($"g{number}");

    /// <inheritdoc/>
    public object? News => null;

    /// <inheritdoc/>
    public IRoute? Of(ReadOnlySpan<byte> key) => Of(_routes.Of(key));

    /// <inheritdoc/>
    public IRoute? Of(ShardId shard) => new Route(this, world.Shards.Find(s => s.Shard == shard)!);

    /// <inheritdoc/>
    public bool Reaches(NodeId node) => world.NodeOf(node).Up || chance.Hit(0.1);

    /// <inheritdoc/>
    public bool IsSuspect(NodeId node) => !world.IsHealing && chance.Hit(0.05);

    // The last answer has named the leader. Without one, the gateway asks a node nearby, or sometimes any node.
    private NodeId LeaderOf(ShardId shard)
    {
        if (workload.LeaderHint(shard) is { } hint)
        {
            return hint.Id;
        }

        var near = Home ?? chance.Pick(world.Nodes);
        var believed = near.Up && World.ReplicaOn(near, shard) is { } hosted ? hosted.Replica.Raft.Leader : default;
        return believed.IsNone && chance.Hit(0.7) ? chance.Pick(world.Nodes).Id : believed;
    }

    // Uses the view of a node nearby, which may be out of date or partitioned.
    private IReadOnlyList<NodeId> EpochVotersOf(ShardId shard)
    {
        var near = world.Nodes[number % world.Nodes.Count];
        if (near.Up && World.ReplicaOn(near, shard) is { } hosted)
        {
            _epochVoters[shard] = hosted.Replica.Registers.EpochVoters;
        }

        return _epochVoters.GetValueOrDefault(shard) ?? [];
    }

    private HostedReplica? ReplicaOf(ShardId shard) => Home is { Up: true } home ? World.ReplicaOn(home, shard) : null;

    /// <summary>The present knowledge about a shard.</summary>
    private sealed class Route(KnownCluster cluster, ShardGenesis genesis) : IRoute
    {
        public ShardId Shard => genesis.Shard;

        public GroupId Group => genesis.Group;

        public (NodeId Node, object? News) Leader { get; } = (cluster.LeaderOf(genesis.Shard), null);

        public IReadOnlyList<NodeId> Voters { get; } =
            cluster.ReplicaOf(genesis.Shard)?.Replica.Raft.Configuration.Voters ?? genesis.Voters;

        public ShardMode Mode { get; } = cluster.ReplicaOf(genesis.Shard)?.Replica.Ownership.Mode ?? genesis.Mode;

        public IReadOnlyList<NodeId>? InSync => null;

        public IReadOnlyList<NodeId> EpochVoters { get; } = cluster.EpochVotersOf(genesis.Shard);

        public bool IsHere { get; } = cluster.ReplicaOf(genesis.Shard) is not null;

        public bool ReadsHere { get; } = cluster.ReplicaOf(genesis.Shard)?.Replica.Raft.Configuration.IsVoter(cluster.Self) ?? false;

        public IReadOnlyList<NodeId> Awaited => [];
    }
}
