using Flotilla.Linearizability;
using Flotilla.Simulation.Faults;
using Flotilla.Simulation.Moves;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation;

/// <summary>The result of one run.</summary>
/// <param name="Seed">The seed.</param>
/// <param name="Failure">What went wrong; null for success.</param>
/// <param name="Options">The settings.</param>
/// <param name="Counts">How often each event occurred.</param>
/// <param name="History">The clients' requests and results.</param>
public sealed record SimulationResult(
    ulong Seed,
    string? Failure,
    string Options,
    IReadOnlyDictionary<string, int> Counts,
    IReadOnlyList<Operation> History)
{
    /// <summary>The fault that the seed's number prescribes, as <see cref="Counts"/> names it; null if the run has none.</summary>
    public string? PrescribedFault { get; init; }

    /// <summary>The command that repeats the run and prints its events.</summary>
    public string Replay => $"dotnet run -c Release --project tests/Flotilla.Simulation -- {Seed}";
}

/// <summary>Runs one seed: a cluster with clients and faults, then the healing, then the check of the history.</summary>
public static class Simulation
{
    /// <summary>Runs a seed.</summary>
    /// <param name="seed">Decides everything in the run.</param>
    /// <param name="transcript">Gets the events, line by line; may be null.</param>
    /// <param name="change">Changes the settings that the seed gives.</param>
    public static SimulationResult Run(ulong seed, TextWriter? transcript = null, Func<SimulationOptions, SimulationOptions>? change = null)
    {
        if (seed % Seeds.PerRound >= WholeRun.FirstSeed)
        {
            return WholeRun.Run(seed, transcript);
        }

        var options = SimulationOptions.For(seed % Seeds.PerRound);
        options = change?.Invoke(options) ?? options;
        var world = new World(seed, options, transcript);
        var workload = new Workload.Workload(world);
        string? failure = null;
        try
        {
            Live(seed, world, workload);
            if (options.IsRestored)
            {
                Restore.Run(seed, world, transcript);
            }

            // Histories with mode async need not be linearizable. Invariants check these runs.
            var verdict = options.Async ? null : LinearizabilityChecker.Check(workload.History.Operations);
            failure = verdict is null or { Ok: true } ? null : $"{verdict.Verdict}: {verdict.Explanation}";
        }
        catch (Exception e)
        {
            failure = e is SimulationException ? e.Message : e.ToString();
        }

        if (failure is not null && world.Transcript.On)
        {
            world.Transcript.Line($"FAILED: {failure}");
        }

        world.Counts["elections"] = world.Elections.Elections;
        world.Counts["committed entries"] = world.Shards.Sum(s => world.Committed.Count(s.Shard));
        world.Counts["messages"] = (int)world.Network.Sent;
        world.Counts["events"] = (int)world.Scheduler.Events;
        world.Counts["ok"] = workload.History.CountOf(Outcome.Ok);
        world.Counts["fail"] = workload.History.CountOf(Outcome.Fail);
        world.Counts["unknown"] = workload.History.CountOf(Outcome.Unknown);
        return new SimulationResult(seed, failure, options.ToString(), world.Counts, workload.History.Operations)
        {
            PrescribedFault = world.PrescribedFault,
        };
    }

    private static void Live(ulong seed, World world, Workload.Workload workload)
    {
        var @operator = new Operator(world);
        var shards = new ShardOperator(world, @operator, world.Options.Moves ? world.Chance.Fork() : new Chance(0));
        var nemesis = new Nemesis(world, workload, @operator, shards);
        var modes = new ModeSwitcher(world, world.Options.Modes ? world.Chance.Fork() : new Chance(0));
        foreach (var node in world.Nodes)
        {
            world.Scheduler.After(world.Chance.Between(0, 300_000), () => world.StartIfDown(node));
        }

        workload.Begin();
        nemesis.Begin();
        world.PrescribedFault = world.Options.HasPrescribedFault ? nemesis.Prescribe(seed) : null;
        @operator.Begin();
        shards.Begin();
        modes.Begin();
        world.Releases?.Begin();
        world.Users?.Begin();
        world.Scheduler.RunUntil(world.Options.Seconds * 1_000_000L);
        nemesis.Heal();
        world.Releases?.End();
        shards.Stop();
        world.Users?.Stop();
        modes.Stop();
        @operator.WantAll();
        new Healing(world, workload, @operator, modes).Run();
    }
}
