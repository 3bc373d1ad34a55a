using Flotilla.Shards.Hosting;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Tests.Modes;

/// <summary>Fleets in a given mode.</summary>
internal static class ModeFleets
{
    /// <summary>A fleet in a mode, with a leader and with all replicas up to date.</summary>
    public static Fleet In(ShardMode mode, int nodes, ReplicaOptions? options = null)
    {
        var fleet = Fleet.Led(nodes, options);
        fleet.Until(() => fleet.Nodes.All(n => n.Replica!.Raft.CommitIndex == fleet.Leader.Replica!.Raft.CommitIndex));
        Switch(fleet, mode);
        return fleet;
    }

    /// <summary>Switches the mode, and waits until the leader has applied the switch.</summary>
    public static void Switch(Fleet fleet, ShardMode mode)
    {
        var leader = fleet.Leader;
        Assert.True(leader.Replica!.Moves.Propose(new ShardLogEntry.SetMode(mode)));
        fleet.Step(leader);
        fleet.Until(() => leader.Replica!.Ownership.Mode == mode);
    }
}
