using Flotilla.Shards;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Simulation.Faults;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation.Moves;

/// <summary>
/// Adds and removes shards during all other faults, and sometimes starts single moves by hand.
/// </summary>
public sealed class ShardOperator
{
    private const int MaxBirths = 3;
    private const long RetryUs = 300_000;
    private readonly World _world;
    private readonly Operator _members;
    private readonly Chance _chance;
    private readonly double _everyUs;
    private int _births;
    private bool _stopped;

    /// <summary>Creates an operator, which does nothing yet.</summary>
    public ShardOperator(World world, Operator members, Chance chance)
    {
        _world = world;
        _members = members;
        _chance = chance;
        _everyUs = chance.Between(1_000_000, 4_000_000);
    }

    /// <summary>Begins to change the cluster.</summary>
    public void Begin()
    {
        if (_world.Options.Moves)
        {
            Next();
        }

        if (_world.Options.RingUpgradeUs > 0)
        {
            _world.Scheduler.After(_world.Options.RingUpgradeUs, UpgradeRing);
        }
    }

    /// <summary>Changes nothing more.</summary>
    public void Stop() => _stopped = true;

    /// <summary>Adds or removes a shard, or takes one back that is leaving.</summary>
    public void ChangeOfMind()
    {
        var dice = _chance.Below(100);
        if (dice < 30 && _births < MaxBirths)
        {
            Add();
        }
        else if (dice < 60)
        {
            Remove();
        }
        else
        {
            Return();
        }
    }

    /// <summary>
    /// Disturbs a move: cancels, freezes or aborts it, or begins one that no ring needs. Such requests are allowed at any time.
    /// </summary>
    public void Meddle()
    {
        if (LeaderOf(_chance.Pick(_world.Shards)) is not { } source)
        {
            return;
        }

        _world.Count("meddling");
        var ownership = source.Replica.Ownership;
        if (ownership.Outgoing.ToArray() is { Length: > 0 } moves && _chance.Hit(0.7))
        {
            Meddle(source.Genesis, _chance.Pick(moves));
        }
        else if (_chance.Pick(_world.Shards) is { } target && target != source.Genesis)
        {
            var share = _chance.Hit(0.3) ? 1 : _chance.Between(2, 20);
            Propose(
                source,
                new ShardLogEntry.Begin(source.Genesis.Group, target.Shard, target.Group, Of(ownership, slot => slot.Value % share == 0)));
        }
    }

    /// <summary>Cancels, freezes or aborts a move, whether or not this is useful at the moment.</summary>
    public void Meddle(ShardGenesis source, OutgoingMove move)
    {
        switch (_chance.Below(3))
        {
            case 0 when LeaderOf(source) is { } leader:
                Propose(leader, new ShardLogEntry.Cancel(move.Begin));
                break;
            case 1 when LeaderOf(source) is { } leader:
                Propose(leader, new ShardLogEntry.Freeze(move.Begin));
                break;
            default:
                if (_world.Shards.Find(s => s.Group == move.Target) is { } to && LeaderOf(to) is { } target)
                {
                    Propose(target, new ShardLogEntry.Abort(new MoveId(source.Group, move.Begin)));
                }

                break;
        }
    }

    /// <summary>Begins a move of slots from one shard to another, whatever the ring says.</summary>
    public void Send(ShardGenesis source, ShardGenesis target, SlotSet slots)
    {
        if (!_stopped && LeaderOf(source) is { } leader)
        {
            _world.Count("sent back");
            Propose(
                leader, new ShardLogEntry.Begin(source.Group, target.Shard, target.Group, Of(leader.Replica.Ownership, slots.Contains)));
        }
    }

    private void Next() => _world.Scheduler.After(_chance.Exponential(_everyUs), () =>
    {
        if (!_stopped)
        {
            ChangeOfMind();
            Next();
        }
    });

    /// <summary>
    /// Sets the newest ring version at one shard, once its log supports it. The other shards adopt it. Repeats this until one
    /// shard has it.
    /// </summary>
    private void UpgradeRing()
    {
        if (_stopped || _world.Shards.Any(shard => LeaderOf(shard)?.Replica.Ownership.RingVersion == Ring.Newest))
        {
            return;
        }

        if (LeaderOf(_world.Shards[0]) is { } leader)
        {
            leader.Node.Post(leader, (replica, _) =>
            {
                if (replica.Moves.Propose(new ShardLogEntry.SetRing(Ring.Newest, IsPaused: false)))
                {
                    _world.Count("ring upgraded");
                }
            });
        }

        _world.Scheduler.After(RetryUs, UpgradeRing);
    }

    private void Add()
    {
        if (Nemesis.Running(_world, _chance) is not { } home)
        {
            return;
        }

        _births++;
        _world.Count("shard born");
        var shard = new ShardId(_world.Shards.Count + 1);
        var voters = _world.Options.Members ? [home.Id] : _world.Nodes.Select(n => n.Id).ToArray();
        _world.Say(home, $"bears shard {shard}");
        var group = Genesis.GroupOf(_world.Genesis.ClusterId, shard, home.Incarnation);
        _world.Create(new ShardGenesis(shard, group, voters, []) { Ring = _world.Options.FirstRing, Level = _world.Options.FirstLevel });
        _members.Want(shard, _world.Nodes.Where(n => n == home || _chance.Hit(0.5)).Select(n => n.Id));
    }

    private void Remove()
    {
        // Uses the view of this node, so two shards may be removed at the same moment.
        if (LeaderOf(_chance.Pick(_world.Shards)) is { } leader
            && leader.Node.Topology!.View.Shards.Any(d => d.Shard != leader.Genesis.Shard && d.State == ShardState.Active))
        {
            _world.Count("shard leaves");
            Propose(leader, new ShardLogEntry.SetState(ShardState.Leaving));
        }
    }

    private void Return()
    {
        if (_world.Shards.Select(LeaderOf).FirstOrDefault(l => l?.Replica.Ownership.State == ShardState.Leaving) is { } leader)
        {
            _world.Count("shard returns");
            Propose(leader, new ShardLogEntry.SetState(ShardState.Active));
        }
    }

    // The wanted slots that the shard owns and that are in no move.
    private static SlotEpochs Of(Ownership ownership, Func<Slot, bool> wanted)
    {
        var epochs = new uint[Slot.Count];
        foreach (var (slot, epoch) in ownership.Slots.Entries())
        {
            epochs[slot.Value] = wanted(slot) && !ownership.Leaving.Contains(slot) ? epoch.Value : 0;
        }

        return SlotEpochs.Of(epochs);
    }

    private HostedReplica? LeaderOf(ShardGenesis shard) => _world.LeaderOf(shard.Shard);

    private static void Propose(HostedReplica leader, ShardLogEntry step) =>
        leader.Node.Post(leader, (replica, _) => replica.Moves.Propose(step));
}
