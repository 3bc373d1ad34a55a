using Flotilla.Shards;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;

namespace Flotilla.Simulation.Moves;

/// <summary>
/// For several steps of moves in a row, causes a fault within milliseconds at the leader of the source or the target. It stops the leader,
/// partitions it from all nodes or only from the other shard, or asks it to hand over leadership, or to cancel, freeze or abort the move.
/// So moves are interrupted at each step (hazard 39), and leaders continue moves that others have ended (hazard 42).
/// </summary>
public sealed class MoveStrikes
{
    private readonly World _world;
    private readonly Chance _chance;
    private readonly Workload.Workload _workload;
    private readonly ShardOperator _operator;
    private readonly Func<bool> _stopped;
    private int _left;
    private double _share;

    /// <summary>Creates this fault, which does nothing yet.</summary>
    public MoveStrikes(World world, Workload.Workload workload, ShardOperator @operator, Chance chance, Func<bool> stopped)
    {
        _world = world;
        _workload = workload;
        _operator = @operator;
        _chance = chance;
        _stopped = stopped;
        if (world.Meaning is { } meaning)
        {
            meaning.Stepping = Stepped;
        }
    }

    /// <summary>Begins to cause faults at the next steps, and starts some moves.</summary>
    public void Begin()
    {
        _world.Count("struck moves");
        _left = (int)_chance.Between(1, 8);
        _share = _chance.Between(3, 60) / 100.0;
        _operator.ChangeOfMind();
    }

    private void Stepped(ShardGenesis shard, ShardLogEntry step, bool took)
    {
        var name = step.GetType().Name;
        if (took)
        {
            _world.Count($"step {name}");
        }

        if (took && step is ShardLogEntry.Prepare && MoveOf(shard, step) is { } prepared && !_stopped() && _chance.Hit(0.5))
        {
            _workload.Rush(prepared.Move.Slots.Slots);
        }

        // The steps that leave a move undecided occur once per move, other steps often.
        var share = step is ShardLogEntry.Freeze or ShardLogEntry.Accept or ShardLogEntry.Prepare ? _share * 3
            : step is ShardLogEntry.Stage or ShardLogEntry.Purge ? _share / 3
            : _share;
        if (_left == 0 || _stopped() || !took || !_chance.Hit(share))
        {
            return;
        }

        _left--;
        if (step is ShardLogEntry.Accept && MoveOf(shard, step) is { } accepted && _chance.Hit(0.3))
        {
            // Moves the slots back to the source, while requests to the target are still under way.
            var slots = accepted.Move.Slots.Slots;
            _world.Scheduler.After(_chance.Exponential(10_000), () => _operator.Send(shard, accepted.Source, slots));
            return;
        }

        _world.Scheduler.After(_chance.Exponential(2_000), () =>
        {
            if (!_stopped())
            {
                Strike(shard, step);
            }
        });
    }

    private void Strike(ShardGenesis shard, ShardLogEntry step)
    {
        var ends = Ends(shard, step).Select(s => _world.LeaderOf(s)).OfType<HostedReplica>().ToList();
        if (ends.Count == 0)
        {
            return;
        }

        _world.Count($"strike at {step.GetType().Name}");
        var victim = _chance.Pick(ends);
        var node = victim.Node;
        switch (_chance.Below(12))
        {
            case < 4:
                node.Stop(power: _chance.Hit(0.5));
                _world.Scheduler.After(_chance.Between(10_000, 900_000), () => _world.StartIfDown(node));
                break;
            case < 6:
                Partition(node, _world.Nodes.Where(n => n != node));
                break;
            case < 8 when step is ShardLogEntry.Freeze or ShardLogEntry.Prepare or ShardLogEntry.Accept && ends[0].Genesis == shard:
                // The target accepts the slots and serves them, and the source does not learn of it.
                _world.Count("source left uninformed");
                foreach (var other in ends.Skip(1))
                {
                    var (target, source) = step is ShardLogEntry.Freeze ? (other.Node, ends[0].Node) : (ends[0].Node, other.Node);
                    PartitionOneWay(target, source);
                }

                break;
            case < 8:
                // The two leaders don't reach each other, perhaps in one direction only, but each has its majority.
                Partition(node, ends.Select(e => e.Node).Where(n => n != node));
                break;
            case 8 when MoveOf(shard, step) is { } move:
                _operator.Meddle(move.Source, move.Move);
                break;
            case 9 when ends.Count > 1:
                // The two leaders reach each other, but with enough nodes the target's leader can't commit its decisions.
                var (deciding, requesting) = step is ShardLogEntry.Freeze ? (ends[1].Node, ends[0].Node) : (ends[0].Node, ends[1].Node);
                Partition(deciding, _world.Nodes.Where(n => n != deciding && n != requesting));
                break;
            case 10:
                node.Post(victim, (replica, clock) => replica.TransferLeadership(default, clock));
                break;
            default:
                foreach (var replica in _world.Nodes
                    .Where(n => n.Up)
                    .Select(n => World.ReplicaOn(n, victim.Genesis.Shard))
                    .OfType<HostedReplica>())
                {
                    replica.Node.Post(replica, (r, _) => r.Saves.RequestCheckpoint());
                }

                break;
        }
    }

    // The move to which a step belongs, as its source knows it.
    private (ShardGenesis Source, OutgoingMove Move)? MoveOf(ShardGenesis shard, ShardLogEntry step)
    {
        var (source, begin) = step switch
        {
            ShardLogEntry.Freeze s => (shard, s.Move),
            ShardLogEntry.Prepare s => (_world.Shards.Find(g => g.Group == s.Id.Source), s.Id.Begin),
            ShardLogEntry.Accept s => (_world.Shards.Find(g => g.Group == s.Id.Source), s.Id.Begin),
            ShardLogEntry.Stage s => (_world.Shards.Find(g => g.Group == s.Id.Source), s.Id.Begin),
            _ => default,
        };
        var move = source is null ? null : _world.Meaning!.Of(source.Shard).Ownership.Outgoing.FirstOrDefault(m => m.Begin == begin);
        return move is null ? null : (source!, move);
    }

    // The shard itself, and the shards at the other ends of its moves.
    private IEnumerable<ShardId> Ends(ShardGenesis shard, ShardLogEntry step)
    {
        var ownership = _world.Meaning!.Of(shard.Shard).Ownership;
        var others = step is ShardLogEntry.Receive
            or ShardLogEntry.Stage
            or ShardLogEntry.Prepare
            or ShardLogEntry.Accept
            or ShardLogEntry.Abort
            or ShardLogEntry.Settle
            ? ownership.Incoming.Select(m => m.SourceShard)
            : ownership.Outgoing.Select(m => m.TargetShard);
        return others.Where(s => s.Value > 0).Prepend(shard.Shard).Distinct();
    }

    private void PartitionOneWay(SimulatedNode from, SimulatedNode to)
    {
        if (from != to && !_world.Network.IsPartitioned(from.Number, to.Number))
        {
            _world.Network.SetPartition(from.Number, to.Number, true);
            _world.Scheduler.After(_chance.Between(50_000, 3_000_000), () => _world.Network.SetPartition(from.Number, to.Number, false));
        }
    }

    private void Partition(SimulatedNode node, IEnumerable<SimulatedNode> from)
    {
        var others = from.Where(n => !_world.Network.IsPartitioned(node.Number, n.Number)).Select(n => n.Number).ToList();
        var (there, back) = _chance.Below(4) switch { 0 => (true, false), 1 => (false, true), _ => (true, true) };
        _world.Network.PartitionFor(_chance.Between(50_000, 4_000_000), node.Number, others, there, back);
    }
}
