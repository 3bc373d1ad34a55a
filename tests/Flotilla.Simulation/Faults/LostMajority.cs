using Flotilla.Linearizability;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Recovery;
using Flotilla.Simulation.Nodes;
using Flotilla.Simulation.Workload;
using Flotilla.Topology;
using Flotilla.Topology.Gossip;
using Flotilla.Topology.Ownership;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// A majority of the nodes is lost for good, and each shard is recovered: the survivor with the newest log becomes the only voter (hazard
/// 71). Entries are lost if the lost nodes committed them without any survivor. Checked clients rest during that time, so all their results
/// must stay. The lost nodes then come back, sometimes partitioned from the others at first, and must learn that they are no members. In
/// the end all of them get empty disks, and become members again.
/// </summary>
internal sealed class LostMajority
{
    /// <summary>The longest duration in microseconds, unless something is wrong.</summary>
    public const long LongestUs = 25_000_000;

    private const long RestUs = 5_000_000;
    private const long AgeUs = 1_500_000;
    private const long TimeoutUs = 8_000_000;
    private const long PollIntervalUs = 20_000;
    private readonly World _world;
    private readonly Workload.Workload _workload;
    private readonly Chance _chance;
    private readonly Action _over;
    private readonly List<SimulatedNode> _lost;
    private readonly List<SimulatedNode> _survivors;

    private LostMajority(World world, Workload.Workload workload, Chance chance, Action over)
    {
        (_world, _workload, _chance, _over) = (world, workload, chance, over);
        var nodes = world.Nodes.OrderBy(_ => chance.Next()).ToList();
        var lost = chance.Hit(0.5) ? nodes.Count - 1 : (nodes.Count / 2) + 1;
        (_lost, _survivors) = (nodes[..lost], nodes[lost..]);
    }

    /// <summary>Begins, after all other faults were repaired. <paramref name="over"/> is called at the end.</summary>
    public static void Begin(World world, Workload.Workload workload, Chance chance, Action over)
    {
        var lost = new LostMajority(world, workload, chance, over);
        workload.Resting = true;
        world.Scheduler.After(RestUs, lost.LeaveBehind);
    }

    // Survivors never get what is written or elected from now on.
    private void LeaveBehind()
    {
        var behind = _chance.Hit(0.7);
        Isolate(behind);
        for (var i = behind ? _chance.Below(20) : 0; i > 0; i--)
        {
            _world.Scheduler.After(_chance.Between(0, AgeUs), () =>
            {
                var key = _chance.Pick(_workload.Keys.Expiring);
                _workload.GatewayOf(0).Carry(
                    new ClientRequest(97, OperationKind.Put, key, "lost", 0, null, default, false, 4000, _world.Scheduler.NowUs),
                    static _ => { },
                    _chance.Pick(_lost));
            });
        }

        _world.Scheduler.After(_chance.Between(1, AgeUs), () =>
        {
            _world.Count("lost majority");
            _lost.ForEach(node => node.Stop(power: _chance.Hit(0.5)));
            Isolate(false);
            _world.Scheduler.After(AgeUs, Recover);
        });
    }

    private void Recover()
    {
        foreach (var shard in _world.Shards)
        {
            var replicas = _survivors.Select(node => World.ReplicaOn(node, shard.Shard)!).ToList();
            if (replicas.Find(static hosted => hosted.Replica.Raft.Role == Role.Leader) is { } leader)
            {
                throw new SimulationException($"LostMajority: {leader.Name} leads without a majority");
            }

            var best = replicas.MaxBy(static hosted => (hosted.Log.LastTerm, hosted.Log.Last))!;
            best.Node.Post(best, (replica, clock) =>
            {
                if (!replica.Raft.Recover(clock.WallMs, clock.Now, id => _world.NodeOf(id).Incarnation))
                {
                    throw new SimulationException($"LostMajority: {best.Name} refuses to go on alone");
                }

                _world.Say(best, "is recovered");
                var isWhole = _world.Committed.Recovered(
                    best, _world.Nodes.Where(node => node != best.Node).Select(static node => node.Incarnation));
                _world.Count(isWhole ? "recovery without a loss" : "recovery");
            });
        }

        Await(
            () => _world.Shards.All(shard => _world.LeaderOf(shard.Shard) is { } leader && leader.Replica.Raft.AcceptsProposals),
            "a recovered shard has a leader",
            () => Await(RepairSlots, "the recovered shards have confirmed their slots", Return));
    }

    // Proposes the next steps of the repair, as the nodes do after a census. Returns true once no shard is recovering.
    private bool RepairSlots()
    {
        var leaders = _world.Shards.Select(shard => _world.LeaderOf(shard.Shard)).OfType<HostedReplica>()
            .Where(static leader => leader.Replica.LastTerm == leader.Replica.Raft.Term)
            .ToList();
        if (leaders.Count < _world.Shards.Count)
        {
            return false;
        }

        var census = leaders.ConvertAll(static leader => leader.Replica.Moves.Holdings(HoldingsSource.Leader));
        var repair = new SlotRepair(census, OwnershipView.Of(GossipTable.Empty), absent: []);
        foreach (var (leader, holdings) in leaders.Zip(census))
        {
            foreach (var step in repair.StepsOf(holdings.Key))
            {
                leader.Node.Post(leader, (replica, _) => replica.Moves.Propose(step));
            }
        }

        return !leaders.Exists(static leader => leader.Replica.Ownership.IsRecovering);
    }

    // If the lost nodes reach none of the others, they still believe that they are a majority. No client asks them then.
    private void Return()
    {
        var apart = _chance.Hit(0.5);
        Isolate(apart);
        _lost.ForEach(node => _world.Scheduler.After(_chance.Between(0, 300_000), () => _world.StartIfDown(node)));
        _world.Scheduler.After(apart ? _chance.Between(AgeUs / 2, 2 * AgeUs) : AgeUs / 4, () =>
        {
            _world.Count(
                _lost.Exists(static node => node.Replicas.Any(static hosted => hosted.Replica.Raft.Role == Role.Leader))
                    ? "lost ones lead"
                    : "lost ones return");
            Isolate(false);
            Await(() => ShutOut().All(static hosted => !hosted.Replica.Raft.Admitted), "the lost ones know that they are shut out", () =>
            {
                _workload.Resting = false;
                _world.Scheduler.After(_chance.Between(1, AgeUs), Replace);
            });
        });
    }

    // Replaces the lost nodes at once. A survivor may be shut out of one shard and the only voter of another one, so it waits
    // until they vote.
    private void Replace()
    {
        // If leaders do not wait for slow followers, a new replica may never catch up while clients write.
        _workload.Resting = _world.Options.Replica.Raft.MaxLagBytes == 0;
        Wipe(_lost);
        Await(NobodyIsWiped, "new data directories have replaced the lost ones", () => ReplaceNext(0));
    }

    private void ReplaceNext(int survivor)
    {
        if (survivor == _survivors.Count)
        {
            _workload.Resting = false;
            _over();
        }
        else if (ShutOut().Any(hosted => hosted.Node == _survivors[survivor]))
        {
            Wipe([_survivors[survivor]]);
            Await(NobodyIsWiped, "a new data directory has replaced a survivor", () => ReplaceNext(survivor + 1));
        }
        else
        {
            ReplaceNext(survivor + 1);
        }
    }

    private void Wipe(List<SimulatedNode> nodes) => nodes.ForEach(node =>
    {
        node.Stop(power: false);
        node.Wipe();
        _world.StartIfDown(node);
    });

    private bool NobodyIsWiped() => !_world.Nodes.Any(static node => node.Wiped);

    private IEnumerable<HostedReplica> ShutOut() =>
        _world.Nodes
            .SelectMany(static node => node.Replicas)
            .Where(hosted => _world.Committed.IsShutOut(hosted.Genesis.Shard, hosted.Node.Incarnation));

    private void Isolate(bool isPartitioned)
    {
        foreach (var (lost, survivor) in _lost.SelectMany(lost => _survivors.Select(survivor => (lost.Number, survivor.Number))))
        {
            _world.Network.SetLastingPartition(lost, survivor, isPartitioned);
            _world.Network.SetLastingPartition(survivor, lost, isPartitioned);
        }
    }

    private void Await(Func<bool> condition, string what, Action then)
    {
        var untilUs = _world.Scheduler.NowUs + TimeoutUs;
        Check();

        void Check()
        {
            if (condition())
            {
                then();
            }
            else if (_world.Scheduler.NowUs > untilUs)
            {
                throw new SimulationException($"LostMajority: not so after {TimeoutUs / 1_000_000} s: {what} (hazard 71)");
            }
            else
            {
                _world.Scheduler.After(PollIntervalUs, Check);
            }
        }
    }
}
