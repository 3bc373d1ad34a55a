using Flotilla.Registers;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Simulation.Moves;
using Flotilla.Storage.Checkpoints;
using Flotilla.Storage.Records;
using Flotilla.Topology.Gossip;

namespace Flotilla.Simulation.Nodes;

/// <content>Replicas that are added while the node runs, and the node's knowledge of the cluster.</content>
public sealed partial class SimulatedNode
{
    // The gossip state on disk. It is written some time after each change, and nothing waits for it, so a start may read an old one.
    private GossipTable _keptTable = GossipTable.Empty;

    /// <summary>What the node knows of the cluster's shards; null while it is down, and in runs without moves.</summary>
    public SimulatedTopology? Topology { get; private set; }

    /// <summary>Manages the shards that this node leads; null in the same cases.</summary>
    public SimulatedSteward? Steward { get; private set; }

    /// <summary>Adds a replica of one more shard to the node.</summary>
    public void Host(ShardGenesis shard)
    {
        var hosted = new HostedReplica(this, shard);
        _replicas.Add(hosted);
        if (Up)
        {
            StartReplica(hosted);
            ScheduleRun();
        }
    }

    private void StartReplica(HostedReplica hosted)
    {
        var (group, found) = (hosted.Genesis.Group, _wal!.Recovered(hosted.Genesis.Group));
        var loaded = LoadedState.Recover(Records.Stores, group, found);
        var recovered = found with { Snapshot = loaded?.Meta };
        var log = ReadLog(hosted.Genesis, recovered);
        recovered = recovered with
        {
            SnapshotConfiguration = loaded?.Configuration,
            Promises = hosted.Promises,
            Registers = _wal.RegisterNumbers(hosted.Genesis.Group).Last,
        };
        foreach (var invariant in _world.Invariants)
        {
            invariant.Recovered(hosted, recovered, log, Boot == 1 || Wiped || _isRolledBack);
        }

        var registers = RegisterDisk.Recover(_checkpoints!, _wal!, hosted.Genesis.Group) ?? new RegisterRecovery();
        foreach (var invariant in _world.Invariants)
        {
            invariant.Recovered(hosted, registers, Boot == 1 || Wiped || _isRolledBack);
        }

        hosted.ReadsByLease = _world.Options.Leases && _chance.Hit(0.85);
        var raft = _world.Options.Replica.Raft with { NewestLevel = NewestLevel, ReadsByLease = hosted.ReadsByLease };
        var options = _world.Options.Replica with { Raft = raft };
        var replica = new Replica(
            hosted.Genesis,
            Id,
            Incarnation,
            options,
            recovered,
            _chance.Next(),
            Clock.Read(),
            loaded is null ? Records.Stores.Create().Records : null,
            restored: loaded?.Machine,
            boot: (ulong)Boot,
            registers: registers);
        hosted.Started(Beating(replica), recovered.HardState, log);
        hosted.Registers.Started(
            RegisterDisk.Recover(_checkpoints!, _wal!, hosted.Genesis.Group) ?? new RegisterRecovery(),
            _wal!.RegisterNumbers(hosted.Genesis.Group).Last);
        foreach (var invariant in _world.Invariants)
        {
            invariant.Started(hosted);
        }
    }

    private void BeginTopology()
    {
        if (_world.Options.Moves)
        {
            Topology = new SimulatedTopology(_world, this, KeptTopology(), _chance.Fork());
            Steward = new SimulatedSteward(_world, this, _chance.Fork());
        }
    }

    private void EndTopology()
    {
        if (Topology is not null && _chance.Hit(0.7))
        {
            _keptTable = Topology.Table;
        }

        (Topology, Steward) = (null, null);
    }

    private void TellOfMoves(HostedReplica hosted, ReplicaOutput output)
    {
        if (Topology is null)
        {
            return;
        }

        foreach (var (shard, group, message) in output.Moves)
        {
            _world.Send(hosted, shard, group, message);
        }

        Topology.Stepped(hosted);
    }
}
