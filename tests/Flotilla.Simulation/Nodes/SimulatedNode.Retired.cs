using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;

namespace Flotilla.Simulation.Nodes;

/// <content>Removes replicas of retired shards with their logs and records, like the product.</content>
public sealed partial class SimulatedNode
{
    // Durable at once, like the product's list of replicas. A restart does not bring back the removed ones.
    private readonly Dictionary<GroupId, ShardId> _retired = [];
    private readonly List<GroupId> _toForget = [];
    private List<GroupId> _beingForgotten = [];

    /// <summary>Ends a replica and deletes all its data. The node must run.</summary>
    public void TakeAway(HostedReplica hosted)
    {
        _world.Say(hosted, "is taken away");
        _world.Count("replica taken away");
        _retired.Add(hosted.Genesis.Group, hosted.Genesis.Shard);
        _replicas.Remove(hosted);
        _quiet?.Forget(hosted);
        Records.Remove(hosted);
        _checkpoints!.Remove(hosted.Genesis.Group);
        _toForget.Add(hosted.Genesis.Group); // Behind all its other writes to the log.
        foreach (var answer in hosted.Requests.Values.ToList())
        {
            answer(CommandResult.Of(ResultCode.Indeterminate));
        }

        foreach (var answer in hosted.Scans.Values.ToList())
        {
            answer(new ScanPage(ResultCode.NoQuorum, [], false));
        }

        hosted.End();
        StartSync();
    }

    /// <summary>The disk still has data of a removed replica, or the node is down, so that nobody knows.</summary>
    public bool HasLeftovers => _retired.Keys.Any(group =>
        _wal?.Groups.Contains(group) != false || Records.Stores.StateOf(group) is not null || _checkpoints!.Groups.Contains(group));

    // The gossip state on disk, and the retired shards of this node. If no node remembered a retired shard, the others would keep
    // it for ever.
    private GossipTable KeptTopology() => _keptTable.Merge(
        [
            .. _retired.Select(r => ShardItem.Of(
                new ShardDescriptor { Key = new ShardKey(r.Value, r.Key.Value), Version = default, State = ShardState.Retired })),
        ],
        out _);

    private void ForgetRetired()
    {
        foreach (var group in _retired.Keys)
        {
            Records.Stores.Remove(group);
        }

        foreach (var group in _wal!.Groups.Where(_retired.ContainsKey).ToList())
        {
            _world.Count("retired shard found at a start");
            _wal.Forget(group);
        }
    }
}
