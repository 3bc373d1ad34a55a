using System.Diagnostics;
using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;
using Flotilla.Client;
using Flotilla.Extensions.Locks;
using Medallion.Threading;
using Medallion.Threading.Redis;
using StackExchange.Redis;

namespace Flotilla.Bench.Scenarios;

/// <summary>Locks taken by one process. The scenarios use this checkout's packages, whichever build the nodes run.</summary>
internal static class LockScenarios
{
    public static IEnumerable<Scenario> All =>
    [
        new("locks", "free locks that are acquired at once, by FlotillaLocks or DistributedLock", BurstAsync)
        {
            Options = "--clients 2000 --warm-up 8 --rounds 7",
            Peers = [Peers.Redis],
        },
    ];

    private static async Task BurstAsync(Trial trial)
    {
        if (trial.Cluster is NodeCluster nodes)
        {
            using var database = FlotillaDatabase.Connect(nodes.ConnectionString);
            using var locks = new FlotillaLocks(database);
            await MeasureAsync(trial, locks);
            return;
        }

        await using var redis = await ConnectionMultiplexer.ConnectAsync($"{trial.Cluster.Servers[0].Resp}");
        await MeasureAsync(trial, new RedisDistributedSynchronizationProvider(redis.GetDatabase()));
    }

    private static async Task MeasureAsync(Trial trial, IDistributedLockProvider locks)
    {
        await (await locks.AcquireLockAsync("first")).DisposeAsync();
        var (serversBefore, ownBefore) = (trial.Cluster.Microseconds, Environment.CpuUsage.TotalTime);
        var clock = Stopwatch.StartNew();
        var handles = await Task.WhenAll(Enumerable.Range(0, trial.Clients).Select(i => locks.AcquireLockAsync($"order-{i}").AsTask()));
        trial.Report(
            "",
            new Figure("ms", clock.Elapsed.TotalMilliseconds),
            new Figure(Figure.ServerTime, (trial.Cluster.Microseconds - serversBefore) / trial.Clients),
            new Figure("load's µs", (Environment.CpuUsage.TotalTime - ownBefore).TotalMicroseconds / trial.Clients));
        await Task.WhenAll(handles.Select(static handle => handle.DisposeAsync().AsTask()));
    }
}
