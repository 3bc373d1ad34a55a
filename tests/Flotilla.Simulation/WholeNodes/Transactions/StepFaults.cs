using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Transactions;

/// <summary>Aims faults at a step of a transaction: at its gateway, or at the leader that has just applied the step.</summary>
internal sealed class StepFaults(WholeRun run)
{
    /// <summary>Faults that terminate a gateway, delay it, or lose its responses.</summary>
    private static readonly string[] Sudden = ["kill", "power loss", "freeze", "mute", "deaf", "reset"];

    private readonly HostFaults _faults = new(run);

    /// <summary>In a third of the runs, all other faults strike too.</summary>
    public Task RunAsync() => Task.WhenAll(AimAsync(), run.Random.Next(3) == 0 ? _faults.RunAsync() : Task.CompletedTask);

    private async Task AimAsync()
    {
        for (; !run.FaultsAreOver; await run.PauseAsync(1))
        {
            var milestone = run.Pick([Milestone.Prepared, Milestone.Decided, .. Enum.GetValues<Milestone>()]);
            if (await run.Cluster.NextAsync(milestone, seconds: 1) is not var (leader, attempt))
            {
                continue;
            }

            // A little later, the next step is under way.
            await (run.Random.Next(2) == 0 ? Task.CompletedTask : run.PauseAsync(2 * run.Settings.Latency.TotalSeconds));
            var gateway = run.Supervisor.Nodes.Find(node => node.Runs && node.Process.UniqueNumbers.Contains((ulong)(attempt.Id >> 64)));
            var victim = run.Random.Next(3) == 0 ? leader : gateway ?? leader;
            run.Count($"{(victim == gateway ? "gateway" : "leader")} struck when {milestone}");
            await _faults.StrikeAsync(victim, run.Pick(Sudden));
        }
    }
}
