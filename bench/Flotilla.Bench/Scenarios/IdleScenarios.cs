using System.Diagnostics;
using Flotilla.Bench.Results;

namespace Flotilla.Bench.Scenarios;

/// <summary>What nodes cost without clients.</summary>
internal static class IdleScenarios
{
    public static IEnumerable<Scenario> All =>
    [
        new("idle", "processor time, wake-ups and memory of a node without clients", static trial => WatchAsync(trial, ""))
        {
            Setup = Setup.Fresh(),
            Options = "--warm-up 60 --seconds 30 --rounds 1",
        },
        new("console", "idle nodes with no, one and five open pages of the console", ConsoleAsync)
        {
            Setup = new Setup("--shards 9"),
            Options = "--warm-up 20 --seconds 8",
        },
    ];

    private static async Task WatchAsync(Trial trial, string step)
    {
        var nodes = trial.Nodes.Servers.ConvertAll(static server => server.Process);
        var threadsBefore = nodes.ToDictionary(static node => node, static node => node.Threads());
        var timeBefore = trial.Nodes.Microseconds;
        var clock = Stopwatch.StartNew();
        await Task.Delay(trial.Duration);
        var percent = 100 * (trial.Nodes.Microseconds - timeBefore) / clock.Elapsed.TotalMicroseconds;
        var wakeUps = nodes.Average(node => node.ThreadsSince(threadsBefore[node]).Sum(static thread => thread.WakeUps));
        trial.Report(
            step,
            new Figure("% of a core", percent / nodes.Count),
            new Figure("% for all nodes", percent),
            new Figure("wake-ups a second", wakeUps / clock.Elapsed.TotalSeconds),
            new Figure("resident MiB", nodes.Average(static node => node.ResidentMiB)));
    }

    /// <summary>A page is a reader of the stream that feeds the console.</summary>
    private static async Task ConsoleAsync(Trial trial)
    {
        int[] counts = [0, 1, 5];
        foreach (var count in counts)
        {
            using var close = new CancellationTokenSource();
            var pages = await Task.WhenAll(
                Enumerable.Range(0, count).Select(_ => trial.Nodes.OpenStreamAsync(trial.Nodes.Servers[0], "/console/events")));
            var reading = Task.WhenAll(pages.Select(page => page.CopyToAsync(Stream.Null, close.Token)));
            await Task.Delay(trial.Duration / 4, close.Token);
            await WatchAsync(trial, $"{count} open");
            await close.CancelAsync();
            await reading.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            Array.ForEach(pages, static page => page.Dispose());
        }
    }
}
