using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// Changes the members of shards, one step at a time, during all other faults. It removes nodes that are not wanted or have lost
/// their disk, and adds the wanted ones. It sends its requests to any node that claims to lead, even if that is wrong.
/// </summary>
public sealed class Operator
{
    private readonly World _world;
    private readonly Chance _chance;
    private readonly Dictionary<ShardId, SortedSet<NodeId>> _wanted = [];

    /// <summary>Creates an operator that wants the present members.</summary>
    public Operator(World world)
    {
        _world = world;
        _chance = world.Chance.Fork();
        foreach (var shard in world.Shards)
        {
            _wanted[shard.Shard] = [.. shard.Voters];
        }
    }

    /// <summary>Begins to check the members.</summary>
    public void Begin()
    {
        if (_world.Options.Members)
        {
            Check();
        }
    }

    /// <summary>Wants one more or one less member in some shard.</summary>
    public void ChangeOfMind()
    {
        var wanted = _wanted[_chance.Pick(_world.Shards).Shard];
        var node = _chance.Pick(_world.Nodes).Id;
        if (!wanted.Remove(node))
        {
            wanted.Add(node);
        }
        else if (wanted.Count == 0)
        {
            wanted.Add(node);
        }

        _world.Count("change of mind");
    }

    /// <summary>Wants exactly these nodes in a shard.</summary>
    public void Want(ShardId shard, IEnumerable<NodeId> nodes) => _wanted[shard] = [.. nodes];

    /// <summary>Wants every node in every shard.</summary>
    public void WantAll()
    {
        foreach (var wanted in _wanted.Values)
        {
            wanted.UnionWith(_world.Nodes.Select(node => node.Id));
        }
    }

    /// <summary>Why a shard does not have exactly the wanted members, as voters with their present disks; null if it has.</summary>
    public string? Obstacle(HostedReplica leader)
    {
        var configuration = leader.Replica.Raft.Configuration;
        var wanted = _wanted[leader.Genesis.Shard];
        return !configuration.IsJoint
            && configuration.Learners.Count == 0
            && configuration.Members.Count == wanted.Count
            && configuration.Members.All(m => wanted.Contains(m.Id) && IsRightDisk(m))
            ? null
            : $"shard {leader.Genesis.Shard} has the members {configuration}";
    }

    /// <summary>Requests the next changes from the leaders.</summary>
    public void Request()
    {
        foreach (var shard in _world.Shards)
        {
            if (_world.LeaderOf(shard.Shard) is { } leader)
            {
                var allAtOnce = _chance.Hit(0.3);
                leader.Node.Post(leader, (replica, clock) => Change(replica, shard.Shard, allAtOnce, clock));
            }
        }
    }

    private void Check() => _world.Scheduler.After(_chance.Between(50_000, 500_000), () =>
    {
        Request();
        foreach (var node in _world.Nodes.Where(n => n.Wiped))
        {
            if (_world.Shards.All(s =>
                _world.IsRetired(s.Shard)
                || _world.LeaderOf(s.Shard) is { } l
                    && l.Replica.Raft.Configuration.Find(node.Id) is { Suffrage: Suffrage.Voter } member
                    && member.Incarnation == node.Incarnation))
            {
                _world.Count("wiped node is whole again");
                node.IsWhole();
            }
        }

        Check();
    });

    // A leader refuses a second change at the same time, so it is safe to request all at once.
    private void Change(Replica replica, ShardId shard, bool allAtOnce, ClockReading clock)
    {
        var configuration = replica.Raft.Configuration;
        // Removes lost disks first: with two changes at once, the second might need the vote of a lost one.
        foreach (var member in configuration.Members.OrderBy(IsRightDisk))
        {
            if (!_wanted[shard].Contains(member.Id) || !IsRightDisk(member))
            {
                Count("remove", replica.RemoveMember(member.Id, clock));
                if (!allAtOnce)
                {
                    return;
                }
            }
        }

        foreach (var id in _wanted[shard])
        {
            if (configuration.Find(id) is null)
            {
                var node = _world.NodeOf(id);
                var outcome = replica.AddMember(id, node.Incarnation, $"{id}:1", clock);
                Count("add", outcome);
                if (!allAtOnce && outcome != ChangeOutcome.ShutOut)
                {
                    return;
                }
            }
        }
    }

    // A member without an incarnation has the node's first disk.
    private bool IsRightDisk(Member member)
    {
        var node = _world.NodeOf(member.Id);
        return member.Incarnation.IsNone ? !node.Wiped : member.Incarnation == node.Incarnation;
    }

    private void Count(string what, ChangeOutcome outcome) => _world.Count(outcome == ChangeOutcome.Accepted ? what : $"{what}: {outcome}");
}
