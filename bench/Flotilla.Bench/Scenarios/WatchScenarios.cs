using System.Diagnostics;
using Flotilla.Bench.Loads;
using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Scenarios;

/// <summary>What many watches at one server cost.</summary>
internal static class WatchScenarios
{
    /// <summary>The writes are paced so that all watchers together get this many events a second.</summary>
    private const double DeliveriesPerSecond = 10_000;

    private const int Writers = 50;

    public static IEnumerable<Scenario> All =>
    [
        new("idle-watches", "CPU time and SETs of other keys, without and with watches of different prefixes", IdleAsync)
        {
            Setup = new Setup("--memory 2GiB", Owner: "idle-watches"),
            Options = "--clients 10000 --records 10000 --value-bytes 100 --warm-up 10 --seconds 10",
        },
        new("watch-delivery", "writes to one prefix that all clients watch at the leader", DeliveryAsync)
        {
            Setup = new Setup("--memory 2GiB", Owner: "watch-delivery"),
            Peers = [Peers.Etcd],
            Options = "--clients 1000 --value-bytes 100 --warm-up 10 --seconds 10",
        },
    ];

    private static async Task IdleAsync(Trial trial)
    {
        var server = await trial.Cluster.LeaderAsync();
        await MeasureAsync("without watches");
        var prefixes = Enumerable.Range(0, trial.Clients).Select(static i => $"process-{i}/");
        await using var watchers = await Watchers.OpenAsync(trial.Cluster, server, prefixes);
        await MeasureAsync("with watches");
        await watchers.CheckAliveAsync();

        async Task MeasureAsync(string step)
        {
            var writes = await trial.MeasureAsync(new Commands($"SET key:<{trial.Records}> {trial.Value}", Writers));
            trial.Report($"SET, {step}", writes);

            await Task.Delay(trial.Duration / 2); // The checkpoints of the writes are not part of the idle time.
            var before = server.Process.Microseconds;
            var clock = Stopwatch.StartNew();
            await Task.Delay(trial.Duration);
            var percent = 100 * (server.Process.Microseconds - before) / clock.Elapsed.TotalMicroseconds;
            trial.Report($"idle, {step}", new Figure("% of a core", percent), new Figure("resident MiB", server.Process.ResidentMiB));
        }
    }

    private static async Task DeliveryAsync(Trial trial)
    {
        var store = await Stores.GrpcAsync(trial.Cluster, Route.Leader, clients: 1);
        using var connection = store.Connection;
        var server = await trial.Cluster.LeaderAsync();
        await using var watchers = await Watchers.OpenAsync(trial.Cluster, server, Enumerable.Repeat("config/", trial.Clients));

        watchers.BeginCounting();
        var serversBefore = trial.Cluster.Microseconds;
        var writes = 0L;
        using var timer = new PeriodicTimer(TimeSpan.FromSeconds(trial.Clients / DeliveriesPerSecond));
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < trial.Duration; writes++)
        {
            await timer.WaitForNextTickAsync();
            await store.Put("config/key"u8.ToArray(), Watchers.ValueNow(trial.Value.Length));
        }

        var deliveries = watchers.Deliveries;
        await trial.Cluster.UntilAsync("all events", () => Task.FromResult(deliveries.Operations >= writes * trial.Clients), minutes: 1);
        trial.Report(
            "",
            new Figure(Figure.ServerTime, (trial.Cluster.Microseconds - serversBefore) / deliveries.Operations),
            new Figure("p50 ms", deliveries.Latencies.Percentile(50) / 1e3),
            new Figure("p99 ms", deliveries.Latencies.Percentile(99) / 1e3),
            new Figure("resident MiB", server.Process.ResidentMiB));
    }
}
