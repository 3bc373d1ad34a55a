using Flotilla.Linearizability;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Simulation.Nodes;
using Flotilla.Simulation.Workload;
using Flotilla.Topology;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// One lasting fault while everything else works, so that a majority of the nodes has working links, disks and processes. After
/// some time the cluster must serve every shard promptly, and no node may raise a term: one node or one link must not stop a
/// cluster (hazards 3 and 5). Random faults hide this, since the next one often repairs what the last one broke.
/// </summary>
internal sealed class LastingTrouble
{
    /// <summary>The longest duration, in microseconds.</summary>
    public const long LongestUs = RestUs + LengthUs;

    // Long enough for requests under way to end, and for the last record to expire.
    private const long AgainAfterUs = 10_000;
    private const long RestUs = 7_000_000;
    private const long LengthUs = SettleUs + WatchUs;
    private const long SettleUs = 4_000_000;
    private const long WatchUs = 4_000_000;
    private const long RequestIntervalUs = 150_000;
    private const long ServeUs = 1_000_000;
    private const long AwayUs = 1_500_000;
    private const int MaxInstalled = 2;
    private readonly World _world;
    private readonly Workload.Workload _workload;
    private readonly Chance _chance;
    private readonly Action _over;
    private readonly HashSet<ShardId> _ledFromStalledDisks = [];
    private Action _heal = () => { };
    private long _lastRequestUs;
    private bool _ended;
    private int _requested;

    private LastingTrouble(World world, Workload.Workload workload, Chance chance, Action over)
    {
        _world = world;
        _workload = workload;
        _chance = chance;
        _over = over;
    }

    /// <summary>Begins, after all other faults were repaired. <paramref name="over"/> is called at the end.</summary>
    public static void Begin(World world, Workload.Workload workload, Chance chance, Action over)
    {
        var trouble = new LastingTrouble(world, workload, chance, over);
        world.AnswersGetLost = false;
        // Without writes, a partitioned node has as good a log as the leader.
        workload.Resting = chance.Hit(0.4);
        world.Scheduler.After(workload.Resting ? RestUs : 0, trouble.Begin);
    }

    private void Begin()
    {
        var (what, begin) = _chance.Pick(Kinds());
        _world.Count($"lasting {what}");
        var victim = Nemesis.Leading(_world, _chance) is { } leader && _chance.Hit(0.6) ? leader : _chance.Pick(_world.Nodes);
        _world.Say(victim, $"is in lasting trouble: {what}");
        begin(victim);
        _lastRequestUs = _world.Scheduler.NowUs + LengthUs - ServeUs;
        _world.Scheduler.After(SettleUs, Watch);
        _world.Scheduler.After(LengthUs, End);
    }

    private IReadOnlyList<(string What, Action<SimulatedNode> Begin)> Kinds() =>
    [
        ("one-way partition", victim => Partition((from, to) => from == victim.Number && to == OtherThan(victim))),
        ("one-way partition", victim => Partition((from, to) => from == OtherThan(victim) && to == victim.Number)),
        ("broken link", victim => Partition((from, to) =>
            (from, to) == (victim.Number, OtherThan(victim)) || (from, to) == (OtherThan(victim), victim.Number))),
        ("mute", victim => Partition((from, _) => from == victim.Number)),
        ("deaf", victim => Partition((_, to) => to == victim.Number)),
        ("bridge", Bridge),
        ("flapping", Flap),
        ("stalled disk", victim => victim.Timing.StalledUntilUs = _world.Scheduler.NowUs + LengthUs),
        ("stopped", Stop),
        ("overloaded", Overload),
        ("dead", Kill),
        .. Enumerable.Repeat<(string, Action<SimulatedNode>)>(("left behind", LeaveBehind), MayBeLeftBehind ? 4 : 0),
    ];

    // If leaders do not wait for slow followers and take snapshots often, a node that was away may never catch up.
    private bool MayBeLeftBehind => _world.Options.Replica is { Raft.MaxLagBytes: > 0, SnapshotLogBytes: < 1 << 20 };

    private int OtherThan(SimulatedNode victim) => (victim.Number + 1) % _world.Nodes.Count;

    private void Partition(Func<int, int, bool> which)
    {
        for (var from = 0; from < _world.Nodes.Count; from++)
        {
            for (var to = 0; to < _world.Nodes.Count; to++)
            {
                _world.Network.SetLastingPartition(from, to, from != to && which(from, to));
            }
        }
    }

    // Two halves that both reach the victim, but not each other (Cloudflare 2020). The larger half and the victim are a majority.
    private void Bridge(SimulatedNode victim)
    {
        var side = _world.Nodes.Select(_ => _chance.Hit(0.5)).ToArray();
        Partition((from, to) => from != victim.Number && to != victim.Number && side[from] != side[to]);
    }

    // The victim comes back again and again, and each time tries to start an election.
    private void Flap(SimulatedNode victim)
    {
        if (_ended)
        {
            return;
        }

        Partition((from, to) => from == victim.Number || to == victim.Number);
        _world.Scheduler.After(_chance.Between(400_000, 1_200_000), () =>
        {
            if (!_ended)
            {
                Partition((_, _) => false);
                _world.Scheduler.After(_chance.Between(20_000, 300_000), () => Flap(victim));
            }
        });
    }

    // The others have to go on as if there were no such node.
    private void Overload(SimulatedNode victim)
    {
        victim.MostLateUs = 1_200_000;
        _heal = () => victim.MostLateUs = 0;
    }

    private void Stop(SimulatedNode victim)
    {
        if (victim.Up)
        {
            victim.Pause();
            _heal = victim.Continue;
        }
    }

    private void Kill(SimulatedNode victim)
    {
        victim.Stop(power: _chance.Hit(0.5));
        _heal = () => _world.StartIfDown(victim);
    }

    // The log grows while the node is away, and also while it catches up. It must catch up nevertheless (hazard 28).
    private void LeaveBehind(SimulatedNode victim)
    {
        victim.Stop(power: _chance.Hit(0.5));
        _heal = () => _world.StartIfDown(victim);
        _world.Scheduler.After(AwayUs, _heal);
        var installed = victim.Replicas.Select(r => r.Installed).ToList();
        _world.Scheduler.After(LengthUs - ServeUs, () =>
        {
            var committed = _world.Shards
                .Select(s => (s.Shard, Index: _world.LeaderOf(s.Shard)?.Replica.Raft.CommitIndex ?? LogIndex.Zero))
                .ToList();
            _world.Scheduler.After(ServeUs / 2, () =>
            {
                if (victim.Replicas.Zip(installed).FirstOrDefault(r => r.First.Installed > r.Second + MaxInstalled).First is { } tired)
                {
                    throw new SimulationException(
                        $"LastingTrouble: {tired.Name} was sent more than {MaxInstalled} snapshots after it came back: "
                        + "the log does not wait for them (hazard 28)");
                }

                foreach (var (shard, index) in committed)
                {
                    if (World.ReplicaOn(victim, shard) is { } hosted && hosted.Replica.LastApplied < index)
                    {
                        throw new SimulationException(
                            $"LastingTrouble: {hosted.Name} has applied {hosted.Replica.LastApplied} of {index}, "
                            + $"{(LengthUs - AwayUs) / 1_000_000} s after it came back (hazard 28)");
                    }
                }
            });
        });
    }

    private void Watch()
    {
        foreach (var shard in _world.Shards)
        {
            RequestNow(shard.Shard, _world.NewestTerm(shard.Shard));
        }
    }

    private void RequestNow(ShardId shard, Term newest)
    {
        if (_world.Scheduler.NowUs >= _lastRequestUs)
        {
            return;
        }

        // An idle leader notices that its disk stalls at its next entry, which may be one for the time. Then it hands over, once.
        if (_world.NewestTerm(shard) > newest && _ledFromStalledDisks.Remove(shard))
        {
            newest = _world.NewestTerm(shard);
        }

        if (_world.NewestTerm(shard) > newest)
        {
            throw new SimulationException(
                $"LastingTrouble: somebody raises the term of shard {shard} though a majority of sound nodes has a leader (hazard 3)");
        }

        var leader = _world.LeaderOf(shard)
            ?? throw new SimulationException($"LastingTrouble: nobody leads shard {shard} though a majority is sound");
        if (!_workload.Resting && leader.Node.Timing.StalledUntilUs > _world.Scheduler.NowUs)
        {
            throw new SimulationException($"LastingTrouble: {leader.Name} still leads though its disk stalls (hazard 5)");
        }

        if (leader.Node.Timing.StalledUntilUs > _world.Scheduler.NowUs)
        {
            _ledFromStalledDisks.Add(shard);
        }

        var key = _workload.Keys.Final.First(f => f.Shard == shard).Key;
        _requested++;
        var startUs = _world.Scheduler.NowUs;
        var request = !_workload.Resting && _chance.Hit(0.7)
            ? new ClientRequest(0, OperationKind.Put, key, $"asked-{shard}-{_requested}", 0, null, default, true, 0, startUs)
            : new ClientRequest(0, OperationKind.Get, key, null, 0, null, default, true, 0, startUs);
        var ended = false;
        Try();
        _world.Scheduler.After(ServeUs, () =>
        {
            if (!ended)
            {
                throw new SimulationException(
                    $"LastingTrouble: shard {shard}, led by {leader.Name}, has not served a {request.Kind} for {ServeUs / 1000} ms "
                    + "though a majority is sound");
            }
        });
        _world.Scheduler.After(RequestIntervalUs, () => RequestNow(shard, newest));

        // In some runs the log accepts few bytes at a time. Requests that are refused for that are retried.
        void Try() => _workload.Clients[0].Try(
            request,
            result =>
            {
                ended = result?.Code is ResultCode.Ok or ResultCode.NotFound;
                if (result?.Code == ResultCode.Overloaded)
                {
                    _world.Scheduler.After(AgainAfterUs, Try);
                }
            },
            leader.Node);
    }

    private void End()
    {
        _ended = true;
        Partition((_, _) => false);
        _heal();
        _world.Counts["asked in lasting trouble"] = _world.Counts.GetValueOrDefault("asked in lasting trouble") + _requested;
        _world.AnswersGetLost = true;
        _workload.Resting = false;
        _world.Transcript.Line("the lasting trouble is over");
        _over();
    }
}
