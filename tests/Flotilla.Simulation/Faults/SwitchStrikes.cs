using Flotilla.Registers.Epochs;
using Flotilla.Shards;
using Flotilla.Shards.State;
using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// Causes a fault at the leader or another node within milliseconds of a committed step of a register epoch. So switches are
/// interrupted at every point: after the seal, during the merge, between the end and the next Open (hazard 52).
/// </summary>
public sealed class SwitchStrikes
{
    private readonly World _world;
    private readonly Chance _chance;
    private readonly Func<bool> _stopped;
    private readonly double _share;

    /// <summary>Begins to cause faults.</summary>
    public SwitchStrikes(World world, Chance chance, Func<bool> stopped)
    {
        (_world, _chance, _stopped) = (world, chance, stopped);
        _share = chance.Hit(0.2) ? 0 : chance.Between(2, 40) / 100.0;
        world.Meaning!.EpochApplied += Applied;
    }

    private void Applied(ShardGenesis shard, EpochState before, StateMachine machine)
    {
        var change = machine.LastEpochChange;
        _world.Count($"epoch {change}");
        if (change == EpochChange.Opened && before.IsRunning)
        {
            _world.Count("epoch Reopened");
        }

        // A merge has many steps, so each gets a lower probability.
        if (change == EpochChange.None || _stopped() || !_chance.Hit(change == EpochChange.Merged ? _share / 4 : _share))
        {
            return;
        }

        _world.Scheduler.After(_chance.Exponential(change == EpochChange.Ended ? 10_000 : 3_000), () =>
        {
            if (!_stopped())
            {
                Strike(shard, change);
            }
        });
    }

    private void Strike(ShardGenesis shard, EpochChange change)
    {
        var replicas = _world.Nodes.Where(n => n.Up).Select(n => World.ReplicaOn(n, shard.Shard)).OfType<HostedReplica>().ToList();
        if (replicas.Count == 0)
        {
            return;
        }

        _world.Count($"strike at {change}");
        var victim = _chance.Hit(0.8) ? _world.LeaderOf(shard.Shard) ?? replicas[0] : _chance.Pick(replicas);
        var node = victim.Node;
        switch (_chance.Below(12))
        {
            case < 5:
                node.Stop(power: _chance.Hit(0.5));
                Restart(node);
                break;
            case < 7:
                Partition(node);
                break;
            case 7:
                node.Pause();
                _world.Scheduler.After(_chance.Between(50_000, 2_000_000), node.Continue);
                break;
            case 8:
                node.Post(victim, (replica, clock) => replica.TransferLeadership(default, clock));
                break;
            case 9:
                // All machines lose power.
                foreach (var any in _world.Nodes.Where(n => n.Up).ToList())
                {
                    any.Stop(power: true);
                    Restart(any);
                }

                break;
            case 10:
                // This node is away while the epoch ends, and perhaps while the next one begins.
                Partition(_chance.Pick(replicas).Node);
                break;
            default:
                foreach (var replica in replicas)
                {
                    replica.Node.Post(replica, (r, _) => r.Saves.RequestCheckpoint());
                }

                break;
        }
    }

    private void Restart(SimulatedNode node) => _world.Scheduler.After(_chance.Between(10_000, 900_000), () => _world.StartIfDown(node));

    private void Partition(SimulatedNode node)
    {
        var others =
            _world.Nodes.Where(n => n != node && !_world.Network.IsPartitioned(node.Number, n.Number)).Select(n => n.Number).ToList();
        var (there, back) = _chance.Below(4) switch { 0 => (true, false), 1 => (false, true), _ => (true, true) };
        _world.Network.PartitionFor(_chance.Between(50_000, 4_000_000), node.Number, others, there, back);
    }
}
