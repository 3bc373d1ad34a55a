using Flotilla.Raft;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.State;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Ownership;

namespace Flotilla.Simulation.Moves;

/// <summary>
/// Manages the shards that its node leads: moves, removal and retirement. It uses the node's own view of the cluster and the
/// product's rules (<see cref="ShardLife"/>). It also limits the rate of sent records.
/// </summary>
public sealed class SimulatedSteward
{
    private const int Replication = 3;
    private readonly World _world;
    private readonly SimulatedNode _node;
    private readonly Chance _chance;
    private readonly int _boot;
    private readonly Dictionary<HostedReplica, ulong> _home = [];
    private readonly Dictionary<HostedReplica, long> _retiredSince = [];
    private readonly long _bytesPerPeriod;
    private readonly long _retiredStayUs;
    private long _nextCheckUs;
    private Ring? _ring;
    private int _replicas;

    /// <summary>Begins to check the shards.</summary>
    public SimulatedSteward(World world, SimulatedNode node, Chance chance)
    {
        _world = world;
        _node = node;
        _chance = chance;
        _boot = node.Boot;
        _bytesPerPeriod = chance.Hit(0.5) ? 1 << 20 : chance.Between(100, 3_000);
        _retiredStayUs = chance.Between(0, 4_000_000);
        Next(100_000);
    }

    /// <summary>A replica has applied something new about its shard, so its slots may have to move.</summary>
    public void HasChanged(HostedReplica hosted) => _home.Remove(hosted);

    private void Next(long us) => _world.Scheduler.After(_chance.Between(us / 2, us * 3 / 2), () =>
    {
        if (_node.Up && _node.Boot == _boot)
        {
            var isMoving = false;
            if (!_node.Paused)
            {
                isMoving = ThrottleMoves();
                if (_world.Scheduler.NowUs >= _nextCheckUs)
                {
                    Reconcile();
                    _nextCheckUs = IsSlow ? _world.Scheduler.NowUs + _chance.Between(300_000, 3_000_000) : 0;
                }
            }

            Next(isMoving ? 15_000 : 100_000);
        }
    });

    private bool IsSlow => _world.Options.SlowStewards && !_world.IsHealing;

    private bool ThrottleMoves()
    {
        var isMoving = false;
        foreach (var hosted in _node.Replicas.Where(r =>
            r.Replica.Raft.Role == Role.Leader
            && !(r.Replica.Ownership.Leaving.IsEmpty && r.Replica.Ownership.ToPurge.IsEmpty)))
        {
            isMoving = true;
            _node.Post(hosted, (replica, _) => replica.Moves.AllowMoveBytes(_world.IsHealing ? 1 << 20 : _bytesPerPeriod));
        }

        return isMoving;
    }

    private void Reconcile()
    {
        var view = _node.Topology!.View;
        if (!IsSlow)
        {
            TellRing(view);
        }

        foreach (var hosted in _node.Replicas)
        {
            if (hosted.Replica.Raft.Role == Role.Leader)
            {
                Reconcile(hosted, view);
            }
        }

        TakeRetiredAway(view);
    }

    // Removes the replica whatever it has applied, because a retired shard never changes. The shard that is left must have its users.
    private void TakeRetiredAway(OwnershipView view)
    {
        if (AccessHolders.DocumentOf(view.Shards, _node.Topology!.Table.Access)
            ?.AreCoveredBy(AccessHolders.KeeperOf(view.Shards)?.AccessVersions ?? []) != true)
        {
            return;
        }

        foreach (var hosted in _node.Replicas
            .Where(r => view.Find(new ShardKey(r.Genesis.Shard, r.Genesis.Group.Value)) is { State: ShardState.Retired })
            .ToList())
        {
            _retiredSince.TryAdd(hosted, _world.Scheduler.NowUs);
            if (_world.Scheduler.NowUs - _retiredSince[hosted] >= _retiredStayUs)
            {
                _node.TakeAway(hosted);
                if (!_world.IsHealing && _chance.Hit(0.15))
                {
                    // Stops before the log knows about the removal, or just as it learns of it.
                    _node.Stop(power: _chance.Hit(0.5));
                    _world.Scheduler.After(_chance.Between(10_000, 500_000), () => _world.StartIfDown(_node));
                    return;
                }
            }
        }
    }

    private void Reconcile(HostedReplica hosted, OwnershipView view)
    {
        var state = hosted.Replica.Ownership.State;
        if (state == ShardState.Retired
            || (state == ShardState.Active
                && _home.TryGetValue(hosted, out var digest)
                && digest == view.Ring.Digest
                && view.Ring.Shards.Count > 0))
        {
            return;
        }

        var key = new ShardKey(hosted.Genesis.Shard, hosted.Genesis.Group.Value);
        var gone = ShardLife.Gone(view);
        _node.Post(hosted, (replica, _) =>
        {
            foreach (var step in Steps(hosted, key, view))
            {
                replica.Moves.Propose(step);
            }

            foreach (var group in gone)
            {
                replica.Moves.TargetIsGone(group);
            }
        });
    }

    private IReadOnlyList<ShardLogEntry> Steps(HostedReplica hosted, ShardKey key, OwnershipView view)
    {
        var ownership = hosted.Replica.Ownership;
        var hasReplicas = ShardLife.HasReplicas(hosted.Replica.Raft.Configuration, Replication, view);
        var steps = ShardLife.Next(ownership, key, view, hasReplicas, to => GroupOf(to, view), _world.Options.Limits);
        if (steps.Count == 0 && ShardLife.IsHome(ownership, key, view))
        {
            _home[hosted] = view.Ring.Digest;
        }

        return steps;
    }

    // A shard can receive slots if it is known once, has the same ring, and has a live leader.
    private GroupId? GroupOf(ShardId shard, OwnershipView view)
    {
        var known = view.Shards.Where(d => d.Shard == shard).ToList();
        return known is [{ } one]
            && one.RingDigest == view.Ring.Digest
            && _node.Topology!.LeaderOf(shard, new GroupId(one.Key.Group)) is { IsNone: false } leader
            && _world.NodeOf(leader).Up
            ? new GroupId(one.Key.Group)
            : null;
    }

    // Tells every replica which slots the ring assigns to its shard, because any of them may lead next.
    private void TellRing(OwnershipView view)
    {
        if (ReferenceEquals(_ring, view.Ring) && _replicas == _node.Replicas.Count)
        {
            return;
        }

        (_ring, _replicas) = (view.Ring, _node.Replicas.Count);
        foreach (var hosted in _node.Replicas)
        {
            var desired = ShardLife.DesiredSlotsOf(hosted.Genesis.Shard, view);
            _node.Post(hosted, (replica, _) => replica.Moves.DesiredSlots = desired);
        }
    }
}
