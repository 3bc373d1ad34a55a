using System.Diagnostics;
using Flotilla.Bench.Results;
using Flotilla.Bench.Scenarios;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench;

/// <summary>Runs a plan. The targets take turns in each round, so that a change of the machine's speed affects them alike.</summary>
internal sealed class Driver(Plan plan, Workspace workspace)
{
    private const double WarmUpRoundSeconds = 2;

    private readonly Dictionary<string, Build> _builds = new(StringComparer.Ordinal);
    private readonly Dictionary<Target, Cluster> _running = [];
    private readonly HashSet<(Scenario, Target)> _failed = [];

    /// <summary>Returns the exit code.</summary>
    public async Task<int> RunAsync()
    {
        foreach (var peer in plan.Targets.Where(static target => target.IsPeer))
        {
            Peers.CheckInstalled(peer.Source);
        }

        foreach (var target in plan.Targets.Where(static target => !target.IsPeer))
        {
            if (!_builds.ContainsKey(target.Source))
            {
                _builds[target.Source] = await Build.FindAsync(target.Source, workspace);
            }
        }

        foreach (var together in plan.Scenarios.GroupBy(static scenario => (scenario.Setup, scenario.Sizes[Size.Nodes])))
        {
            await RunTogetherAsync(together.Key.Setup, [.. together]);
        }

        return _failed.Count == 0 ? 0 : 1;
    }

    private async Task RunTogetherAsync(Setup setup, Scenario[] scenarios)
    {
        var targets = plan.Targets.SelectMany(setup.VariantsOf).ToList();
        var report = new Report([.. targets]);

        // Round 0 prepares and warms up the clusters that are reused in all rounds.
        for (var round = setup.IsFresh ? 1 : 0; round <= scenarios.Max(static scenario => scenario.Sizes[Size.Rounds]); round++)
        {
            foreach (var scenario in scenarios.Where(scenario => round <= scenario.Sizes[Size.Rounds]))
            {
                foreach (var target in targets.Where(target => scenario.RunsOn(target) && !_failed.Contains((scenario, target))))
                {
                    await TakeTurnAsync(scenario, target, round, report);
                }
            }

            targets.Reverse();
        }

        StopClusters();
        report.Write(Console.Out);
    }

    private async Task TakeTurnAsync(Scenario scenario, Target target, int round, Report report)
    {
        var turn = $"{scenario.Name} on {target.Name}";
        try
        {
            var cluster = _running.GetValueOrDefault(target) ?? await StartAsync(scenario, target);
            if (round == 0 || scenario.Setup.IsFresh)
            {
                await Console.Error.WriteLineAsync($"{turn}: preparing");
                await PrepareAsync(scenario, cluster);
            }

            if (round > 0)
            {
                await scenario.Round(new Trial(scenario, cluster, plan.HasDetails, Add));
            }

            cluster.CheckAlive();
        }
        catch (Exception e) when (!workspace.IsClosed)
        {
            _failed.Add((scenario, target));
            await Console.Error.WriteLineAsync($"bench: {turn} failed: {e.Message}");
        }

        if (scenario.Setup.IsFresh)
        {
            StopClusters();
        }

        void Add(string step, Figure[] figures)
        {
            report.Add(new Sample($"{scenario.Name} {scenario.Options}", step, target, figures));
            Console.Error.WriteLine($"{turn}, round {round}: {$"{step}  {figures[0]}".TrimStart()}");
        }
    }

    // Warms up in short rounds, for the scenario's warm-up time and then until the rate is steady.
    private static async Task PrepareAsync(Scenario scenario, Cluster cluster)
    {
        var leastSeconds = scenario.Sizes.GetValueOrDefault(Size.WarmUp);
        var progress = new WarmUpProgress();
        var shortRounds = scenario.With(Size.Seconds, Math.Min(leastSeconds, WarmUpRoundSeconds));
        await scenario.Prepare(new Trial(shortRounds, cluster, hasDetails: false, static (_, _) => { }));

        var clock = Stopwatch.StartNew();
        while (clock.Elapsed.TotalSeconds < leastSeconds || !progress.IsSteady)
        {
            await scenario.Round(new Trial(shortRounds, cluster, hasDetails: false, progress.Add));
            progress.EndRound();
        }
    }

    private async Task<Cluster> StartAsync(Scenario scenario, Target target)
    {
        var settings = NodeSettings.Merge(Target.Split(scenario.Setup.Flags), plan.NodeFlags, target.Words);
        var cluster = target.IsPeer
            ? Peers.Create(target.Source, workspace)
            : new NodeCluster(workspace, _builds[target.Source], (int)scenario.Sizes[Size.Nodes], settings);
        try
        {
            await cluster.StartAsync();
        }
        catch
        {
            cluster.Dispose();
            throw;
        }

        _running[target] = cluster;
        return cluster;
    }

    private void StopClusters()
    {
        foreach (var cluster in _running.Values)
        {
            cluster.Dispose();
        }

        _running.Clear();
    }
}
