using Flotilla.Linearizability;
using Flotilla.Simulation.Workload;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation;

/// <content>At the end every shard leaves quorum or async, without force and in limited time. Then all acknowledged writes are
/// read again.</content>
internal sealed partial class Healing
{
    private const long LeaveUs = 15_000_000;

    private void LeaveRegisters()
    {
        var open = 0;
        foreach (var shard in world.Shards.Where(s => !world.IsRetired(s.Shard)))
        {
            open++;
            modes.Want(shard.Shard, ShardMode.Raft, done: () => open--);
        }

        world.Scheduler.RunUntil(world.Scheduler.NowUs + LeaveUs, () => open == 0);
        if (open > 0)
        {
            throw new SimulationException(
                $"{LeaveUs / 1_000_000} s after everything was healed {open} shards are not back in raft: {DescribeEpochs()[2..]}");
        }

        foreach (var key in workload.Keys.Registers)
        {
            var request = new ClientRequest(0, OperationKind.Get, key, null, 0, null, default, true, 0, world.Scheduler.NowUs);
            var ended = false;
            workload.Clients[0].Try(request, _ => ended = true);
            world.Scheduler.RunUntil(world.Scheduler.NowUs + ServeUs, () => ended);
        }
    }

    private string DescribeEpochs() => !world.Options.Registers
        ? ""
        : "; " + string.Join("; ", world.Shards
            .Select(s => world.LeaderOf(s.Shard))
            .Where(static r => r is not null)
            .Select(static r => $"{r!.Name} {r.Replica.Registers.Epoch}"));

    // A replica that has not yet received the write returns the old value, so this retries.
    private void ServeInTheEnd(ClientRequest request, string expected)
    {
        var until = world.Scheduler.NowUs + ServeUs;
        while (true)
        {
            try
            {
                Serve(request with { StartUs = world.Scheduler.NowUs }, expected);
                return;
            }
            catch (SimulationException) when (world.Options.Async && world.Scheduler.NowUs < until)
            {
                world.Scheduler.RunUntil(world.Scheduler.NowUs + PollIntervalUs);
            }
        }
    }
}
