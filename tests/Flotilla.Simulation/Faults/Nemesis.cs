using Flotilla.Simulation.Moves;
using Flotilla.Simulation.Nodes;
using Flotilla.Testing;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// Causes random faults until it is stopped. Each run has its own mix, because frequent faults of one kind hide others.
/// </summary>
public sealed class Nemesis
{
    // The prescribed fault strikes before the faults that keep all others away, which begin after 2 s.
    private const long PrescribedAtUs = 1_500_000;
    private const long TryAgainUs = 100_000;

    private readonly World _world;
    private readonly Chance _chance;
    private readonly Fault[] _faults;
    private readonly List<Action> _mix = [];
    private readonly NodeFaults _nodes;
    private readonly LinkFaults _links;
    private readonly LeaderChurn _churn;
    private readonly Workload.Workload _workload;
    private readonly Operator _operator;
    private bool _stopped;
    private bool _waiting; // for a lasting fault to end

    /// <summary>Creates a nemesis, which does nothing yet.</summary>
    public Nemesis(World world, Workload.Workload workload, Operator @operator, ShardOperator shards)
    {
        _world = world;
        _workload = workload;
        _operator = @operator;
        _chance = world.Chance.Fork();
        bool Stopped() => _stopped || _waiting;
        _nodes = new NodeFaults(world, _chance.Fork(), Stopped);
        _links = new LinkFaults(world, _chance.Fork(), Stopped, Quiet);
        _churn = new LeaderChurn(world, _chance.Fork(), Stopped);
        var damage = new DiskDamage(world, _chance.Fork(), Stopped);
        var strikes = new ChangeStrikes(world, @operator, _chance.Fork(), Stopped);
        Quiet();
        var members = world.Options is { Members: true, PastDisks: false, LostMajorities: false };
        _faults =
        [
            .. _nodes.All(),
            .. _links.All(),
            new("leader churn", _churn.Begin, 2),
            new("deposed leader", _churn.Depose, 2),
            new("change of mind", @operator.ChangeOfMind, members ? 4 : 0) { IsConditional = true },
            new("damage", damage.Begin, 2) { IsConditional = true },
            new("gateway restart", RestartGateway, 2),
            new("struck changes", strikes.Begin, members ? 3 : 0) { IsConditional = true },
        ];
        foreach (var fault in _faults)
        {
            // Leaves out a third of the faults, so that the others are more frequent.
            for (var i = 0; i < fault.Weight && !_chance.Hit(0.33); i++)
            {
                _mix.Add(fault.Strike);
            }
        }

        if (world.Options.Moves)
        {
            var moves = new MoveStrikes(world, workload, shards, _chance.Fork(), Stopped);
            _mix.AddRange(Enumerable.Repeat<Action>(moves.Begin, 1 + (_mix.Count / 4)));
            _mix.AddRange(Enumerable.Repeat<Action>(shards.Meddle, _chance.Hit(0.5) ? 0 : 1 + (_mix.Count / 10)));
        }

        if (world.Options.Modes)
        {
            _mix.AddRange(Enumerable.Repeat<Action>(new OldLeaders(world, workload, _chance.Fork(), Stopped).Begin, 1 + (_mix.Count / 6)));
        }

        if (world.Options.Registers)
        {
            _ = new SwitchStrikes(world, _chance.Fork(), Stopped);
        }

        if (world.Options.Streams)
        {
            _ = new StreamStrikes(world, _chance.Fork(), Stopped);
        }

        if (world.Options.Outages)
        {
            _mix.AddRange(Enumerable.Repeat<Action>(new Outages(world, _chance.Fork()).Begin, 1 + (_mix.Count / 8)));
        }

        if (world.Options.Leases || world.Options.BrokenClocks)
        {
            _mix.AddRange(Enumerable.Repeat<Action>(new ClockStrikes(world, workload, _chance.Fork(), Stopped).Begin, 1 + _mix.Count));
        }

        // Figure 8 of the Raft paper needs many elections, and leaders that send one old entry at a time.
        if (world.Options.Replica.Raft.MaxAppendBytes == 1 && _chance.Hit(0.7))
        {
            _mix.AddRange(Enumerable.Repeat<Action>(_churn.Begin, _mix.Count));
        }
    }

    /// <summary>Begins.</summary>
    public void Begin()
    {
        Next();
        if (_world.Options.PastDisks)
        {
            _world.Scheduler.After(_chance.Between(2_000_000, 6_000_000), BeginPastDisk);
        }

        if (_world.Options.LostMajorities)
        {
            _world.Scheduler.After(_chance.Between(2_000_000, 8_000_000), BeginLostMajority);
        }

        if (_world.Options.FullMemory)
        {
            new MemoryPressure(_world, _chance.Fork(), () => _stopped || _waiting).Begin();
        }

        if (_world.Options is { Lasting: true, Wipes: false, Nodes: > 1 })
        {
            var latestUs = (_world.Options.Seconds * 1_000_000L)
                - (_world.Options.Members ? MemberTrouble.LongestUs : LastingTrouble.LongestUs);
            if (latestUs > 3_000_000)
            {
                _world.Scheduler.At(_chance.Between(2_000_000, latestUs), BeginLastingTrouble);
            }
        }
    }

    /// <summary>Makes sure that the fault which this seed prescribes strikes. Returns its name; null if there is none.</summary>
    public string? Prescribe(ulong seed)
    {
        var name = Prescription.Of(seed, [.. _faults.Where(static fault => !fault.IsConditional).Select(static fault => fault.Name)]);
        if (name is not null)
        {
            _world.Scheduler.At(PrescribedAtUs, () => StrikeOnce(_faults.Single(fault => fault.Name == name)));
        }

        return name;
    }

    private void StrikeOnce(Fault fault)
    {
        if (_stopped || _world.Counts.ContainsKey(fault.Name))
        {
            return;
        }

        if (!_waiting)
        {
            fault.Strike();
        }

        _world.Scheduler.After(TryAgainUs, () => StrikeOnce(fault));
    }

    private void RestartGateway() => _chance.Pick(_workload.Gateways).Restart();

    private void BeginPastDisk()
    {
        if (_stopped || _world.Scheduler.NowUs > (_world.Options.Seconds - 12) * 1_000_000L)
        {
            return;
        }

        _waiting = true;
        _churn.Cease();
        HealAll();
        if (_chance.Hit(0.4))
        {
            SecondProcesses.Begin(_world, _workload, _chance.Fork(), Over);
        }
        else
        {
            PastDisks.Begin(_world, _workload, _chance.Fork(), Over);
        }

        void Over()
        {
            _waiting = false;
            Quiet();
            _world.Scheduler.After(_chance.Between(4_000_000, 8_000_000), BeginPastDisk);
        }
    }

    private void BeginLostMajority()
    {
        if (_stopped || _world.Scheduler.NowUs > (_world.Options.Seconds * 1_000_000L) - LostMajority.LongestUs)
        {
            return;
        }

        _waiting = true;
        _churn.Cease();
        HealAll();
        LostMajority.Begin(_world, _workload, _chance.Fork(), () =>
        {
            _waiting = false;
            Quiet();
            _world.Scheduler.After(_chance.Between(4_000_000, 8_000_000), BeginLostMajority);
        });
    }

    private void BeginLastingTrouble()
    {
        _waiting = true;
        _churn.Cease();
        HealAll();
        if (_world.Options.Members)
        {
            MemberTrouble.Begin(_world, _workload, _operator, _chance.Fork(), Over);
        }
        else
        {
            LastingTrouble.Begin(_world, _workload, _chance.Fork(), Over);
        }

        void Over()
        {
            _waiting = false;
            Quiet();
        }
    }

    private void Next() => _world.Scheduler.After(_chance.Exponential(_world.Options.FaultEveryMs * 1000.0), () =>
    {
        if (_stopped)
        {
            return;
        }

        if (_mix.Count > 0 && !_waiting)
        {
            _chance.Pick(_mix)();
        }

        Next();
    });

    /// <summary>Stops, and repairs everything: links, disks, clocks, processes.</summary>
    public void Heal()
    {
        _stopped = true;
        _world.Transcript.Line("healing");
        HealAll();
    }

    private void HealAll()
    {
        _world.Network.HealAll();
        _world.Network.Quality.Loss = 0;
        _world.Network.Quality.Duplication = 0;
        _world.Network.Quality.Detour = 0;
        foreach (var node in _world.Nodes)
        {
            node.Timing.Slowness = 1;
            node.Timing.StalledUntilUs = 0;
            node.Disk.Fail(DiskOperation.Sync, 0);
            node.Clock.SetRate(1);
            node.Continue();
            node.SetFull(false);
            node.MemoryPercent = 50;
            _world.StartIfDown(node);
        }
    }

    private void Quiet()
    {
        var quality = _world.Network.Quality;
        quality.Loss = _world.Options.Noise;
        quality.Duplication = _world.Options.Noise / 2;
        quality.Detour = _world.Options.Noise;
        quality.DetourUs = 200_000;
    }

    /// <summary>A random node that runs, or null if none does.</summary>
    internal static SimulatedNode? Running(World world, Chance chance)
    {
        var up = world.Nodes.Where(n => n.Up).ToList();
        return up.Count == 0 ? null : chance.Pick(up);
    }

    /// <summary>A node that leads a shard; if there is none, any node that runs.</summary>
    internal static SimulatedNode? Leading(World world, Chance chance) =>
        world.LeaderOf(chance.Pick(world.Shards).Shard)?.Node ?? Running(world, chance);
}
