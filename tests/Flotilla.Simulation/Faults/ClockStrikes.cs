using Flotilla.Raft;
using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Faults;

/// <summary>
/// Replaces a leader without its knowledge while a client reads from it, and while its clock is the slowest (hazards 32 and 33). In runs
/// with leases the clocks are as wrong as the manual allows. In the others they crawl, race, or stop.
/// </summary>
internal sealed class ClockStrikes(World world, Workload.Workload workload, Chance chance, Func<bool> stopped)
{
    private const int Reads = 80;

    public void Begin()
    {
        var key = chance.Pick(workload.Keys.Registers);
        if (world.LeaderOf(world.OwnerOf(Workload.Keys.Bytes(key))) is not { Node.Paused: false } leader || world.Nodes.Count == 1)
        {
            return;
        }

        var others = world.Nodes.Where(node => node != leader.Node).ToList();
        workload.ReadAround(key, Reads, () => chance.Between(1_000, 10_000), left =>
        {
            // Slow reads can last until a majority is lost. The recovery may lose writes of that time.
            if (left % 8 == 0 && !workload.Resting)
            {
                workload.Write(key, chance.Pick(others));
            }

            return leader.Node;
        });
        After(30_000, 60_000, () =>
        {
            BendClocks(leader.Node, others);
            Action<HostedReplica, List<SimulatedNode>>[] strikes = [Depose, Suspend, RestartVoters, Transfer, TransferLate];
            chance.Pick(strikes)(leader, others);
        });
    }

    private void BendClocks(SimulatedNode leader, List<SimulatedNode> others)
    {
        if (world.Options.Leases)
        {
            leader.Clock.SetRate(NodeClock.SlowestRate);
            others.ForEach(static node => node.Clock.SetRate(NodeClock.FastestRate));
            return;
        }

        foreach (var node in others.Where(_ => chance.Hit(0.3)).Append(leader))
        {
            var rate = chance.Pick<double>(node == leader ? [0, 0, 0.1] : [0, 0.5, 2, 10]);
            world.Count(rate == 0 ? "stopped clock" : rate < 1 ? "crawling clock" : "racing clock");
            world.Say(node, $"has a clock of rate {rate}");
            node.Clock.SetRate(rate);
            After(100_000, 2_000_000, () => node.Clock.SetRate(1));
        }
    }

    private void Depose(HostedReplica leader, List<SimulatedNode> others)
    {
        world.Count("reading leader deposed");
        Partition(leader, others);
        LeaderChurn.SpreadRumour(world, leader.Node);
    }

    // Replies wait in its inbox meanwhile.
    private void Suspend(HostedReplica leader, List<SimulatedNode> others)
    {
        if (leader.Node is { Up: true, Paused: false })
        {
            world.Count("reading leader suspended");
            leader.Node.Pause();
            world.Scheduler.After(chance.Between(20_000, 400_000), leader.Node.Continue);
            After(1_000, 5_000, () => Depose(leader, others));
        }
    }

    // One voter has granted nothing for a while, and asks for the votes of those that have just forgotten their grants.
    private void RestartVoters(HostedReplica leader, List<SimulatedNode> others)
    {
        var candidate = chance.Pick(others);
        Partition(leader, [candidate]);
        After(50_000, 70_000, () =>
        {
            world.Count("voters restarted at once");
            foreach (var node in others.Where(node => node != candidate && node.Up))
            {
                node.Stop(power: false);
                world.StartIfDown(node);
            }

            After(1_000, 4_000, () => Depose(leader, others));
        });
    }

    private void Transfer(HostedReplica leader, List<SimulatedNode> others)
    {
        world.Count("deaf leader transfers");
        leader.Node.Post(leader, static (replica, clock) => replica.TransferLeadership(default, clock));
        Partition(leader, others, sends: false);
    }

    // The successor declines. A copy of the message reaches it after the leader has given up the transfer.
    private void TransferLate(HostedReplica leader, List<SimulatedNode> others)
    {
        var (successor, boot) = (chance.Pick(others), leader.Node.Boot);
        successor.SetAvoidsLeadership(true);
        leader.Node.Post(leader, (replica, clock) => replica.TransferLeadership(successor.Id, clock));
        After(350_000, 400_000, () =>
        {
            successor.SetAvoidsLeadership(false);
            if (world.LastTimeoutNow is (var from, var to, TimeoutNow message) && from == leader && leader.Node.Boot == boot)
            {
                world.Count("late TimeoutNow");
                Partition(leader, others, sends: false);
                world.Send(leader, to, message);
            }
        });
    }

    private void Partition(HostedReplica leader, List<SimulatedNode> others, bool sends = true) =>
        world.Network.PartitionFor(
            chance.Between(200_000, 800_000), leader.Node.Number, [.. others.Select(static node => node.Number)], sends);

    private void After(long leastUs, long mostUs, Action action) => world.Scheduler.After(chance.Between(leastUs, mostUs), () =>
    {
        if (!stopped())
        {
            action();
        }
    });
}
