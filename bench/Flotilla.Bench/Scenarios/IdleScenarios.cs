using System.Diagnostics;
using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Scenarios;

/// <summary>What nodes cost with few clients or none.</summary>
internal static class IdleScenarios
{
    public static IEnumerable<Scenario> All =>
    [
        new("idle", "CPU time, wake-ups and memory of a node without clients", static trial => WatchAsync(trial, ""))
        {
            Setup = Setup.Fresh(),
            Options = "--warm-up 60 --seconds 30 --rounds 1",
        },
        new("console", "no, one and five open pages of the console: idle, and with 200 puts a second for each node", ConsoleAsync)
        {
            Setup = new Setup("--shards 9"),
            Options = "--warm-up 8 --seconds 8",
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

    private static async Task ConsoleAsync(Trial trial)
    {
        await WatchWithPagesAsync(trial, "idle");
        await Trial.WhileAsync(
            stop => Task.WhenAll(trial.Nodes.Servers.Select(node => PutSteadilyAsync(trial.Nodes, node, stop))),
            () => WatchWithPagesAsync(trial, "with puts"));
    }

    /// <summary>Puts a record every 5 ms, and returns their number.</summary>
    private static async Task<int> PutSteadilyAsync(NodeCluster nodes, Server node, CancellationToken stop)
    {
        using var timer = new PeriodicTimer(TimeSpan.FromMilliseconds(5));
        var puts = 0;
        while (!stop.IsCancellationRequested)
        {
            await nodes.PutAsync(node, $"/kv/key-{puts++}", """{"value":"steady"}""");
            await timer.WaitForNextTickAsync(CancellationToken.None);
        }

        return puts;
    }

    /// <summary>
    /// Measures the nodes with open console pages. Each page is simulated by a reader of the stream that feeds the console.
    /// </summary>
    private static async Task WatchWithPagesAsync(Trial trial, string step)
    {
        int[] counts = [0, 1, 5];
        foreach (var count in counts)
        {
            using var close = new CancellationTokenSource();
            var pages = await Task.WhenAll(
                Enumerable.Range(0, count).Select(_ => trial.Nodes.OpenStreamAsync(trial.Nodes.Servers[0], "/console/events")));
            var reading = Task.WhenAll(pages.Select(page => page.CopyToAsync(Stream.Null, close.Token)));
            await Task.Delay(trial.Duration / 4, close.Token);
            await WatchAsync(trial, $"{step}, {count} open");
            await close.CancelAsync();
            await reading.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            Array.ForEach(pages, static page => page.Dispose());
        }
    }
}
