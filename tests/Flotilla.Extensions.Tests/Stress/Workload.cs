using System.Collections.Concurrent;
using Flotilla.Client;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;

namespace Flotilla.Extensions.Tests.Stress;

/// <summary>The calls of the stress test. Each one checks its result by a rule that holds at any speed. Thread-safe.</summary>
/// <param name="prefix">The prefix of all keys.</param>
internal sealed class Workload(string prefix)
{
    /// <summary>The number of cache entries that nobody changes.</summary>
    public const int GoodEntries = 20;

    private static readonly HybridCacheEntryOptions FromCluster = new() { Flags = HybridCacheEntryFlags.DisableLocalCacheRead };

    private readonly ConcurrentDictionary<long, bool> _sums = new();
    private int _incrementsInDoubt;

    /// <summary>One call of an application, with a random number.</summary>
    public delegate Task Call(StressedApp app, int number, CancellationToken cancel);

    /// <summary>The calls that many callers can make at once.</summary>
    public IReadOnlyList<Call> Calls =>
        [IncrementAsync, ReadCounterAsync, ScanAsync, TransferAsync, FencedWriteAsync, FreeLockAsync, ReadCacheAsync, SessionAsync];

    public string Counter => prefix + "counter";

    /// <summary>The bounds of the counter.</summary>
    public (long Least, long Most) Increments => (_sums.Count, _sums.Count + _incrementsInDoubt);

    /// <summary>Reads an entry that exists. The hybrid cache never throws for the cluster, nor because another caller has left.</summary>
    public static async Task ReadCacheAsync(StressedApp app, int number, CancellationToken cancel)
    {
        var entry = number % GoodEntries;
        try
        {
            Assert.Equal(entry, await app.Hybrid.GetOrCreateAsync($"good/{entry}", MakeAsync, FromCluster, cancellationToken: cancel));
        }
        catch (FlotillaException failure)
        {
            Assert.Fail($"The hybrid cache threw {failure.Code}.");
        }

        async ValueTask<int> MakeAsync(CancellationToken shared)
        {
            await Task.Delay(number % 10, shared);
            return entry;
        }
    }

    /// <summary>Follows the counter, and continues from its cursor after each failure. No sum may be missing or come twice.</summary>
    public async Task WatchAsync(StressedApp app, CancellationToken stop)
    {
        var options = new FlotillaWatchOptions { Heartbeat = TimeSpan.FromSeconds(0.2) };
        long? last = null;
        var history = new List<string>();
        while (true)
        {
            try
            {
                await foreach (var change in app.Database.WatchAsync(Counter, options, stop))
                {
                    options = options with { From = change.Cursor };
                    history.Add($"{change.Kind} {change.Version} {change.Cursor}");
                    if (change.Kind == FlotillaChangeKind.Put)
                    {
                        var sum = long.Parse(change.Value.Memory.Span);
                        Assert.True(last is null || sum == last + 1, $"{sum} follows {last}: {string.Join(", ", history.TakeLast(12))}");
                        last = sum;
                    }
                }
            }
            catch (FlotillaException failure) when (failure.Outcome == CallOutcome.Unavailable)
            {
                history.Add(failure.Code);
            }
        }
    }

    private static async Task FreeLockAsync(StressedApp app, int number, CancellationToken cancel)
    {
        await using var handle = await app.Locks.TryAcquireAsync($"free-{number}", cancel: cancel);
    }

    private static async Task SessionAsync(StressedApp app, int number, CancellationToken cancel)
    {
        var (key, value) = ($"{number}", BitConverter.GetBytes(number));
        await app.Sessions.SetAsync(key, value, new DistributedCacheEntryOptions { SlidingExpiration = TimeSpan.FromHours(1) }, cancel);
        Assert.Equal(value, await app.Sessions.GetAsync(key, cancel));
    }

    private async Task IncrementAsync(StressedApp app, int number, CancellationToken cancel)
    {
        try
        {
            Assert.True(_sums.TryAdd(await app.Database.IncrementAsync(Counter, 1, cancel), true), "Two increments have one sum.");
        }
        catch (Exception failure) when (failure is OperationCanceledException or FlotillaException { Outcome: CallOutcome.Unknown })
        {
            Interlocked.Increment(ref _incrementsInDoubt);
            throw;
        }
    }

    private async Task ReadCounterAsync(StressedApp app, int number, CancellationToken cancel)
    {
        var acknowledged = _sums.Count;
        Assert.InRange(long.Parse(await app.Database.GetStringAsync(Counter, cancel) ?? "0"), acknowledged, long.MaxValue);
    }

    private async Task ScanAsync(StressedApp app, int number, CancellationToken cancel) =>
        Assert.Equal(GoodEntries, await app.Database.ScanAsync(prefix + "hybrid/v2/good/", cancel).CountAsync(cancel));

    private async Task TransferAsync(StressedApp app, int number, CancellationToken cancel)
    {
        var (from, to) = ($"{prefix}from/{number % 50}", $"{prefix}to/{number % 50}");
        var total = await app.Database.TransactAsync(
            async tx =>
            {
                tx.Increment(from, -1);
                tx.Increment(to);
                return (await tx.GetManyAsync([from, to])).Sum(static account => long.Parse(account!.Value.Memory.Span));
            },
            cancel);
        Assert.Equal(0, total);
    }

    /// <summary>Writes the fencing token under a contended lock. No holder commits after a later one has.</summary>
    private async Task FencedWriteAsync(StressedApp app, int number, CancellationToken cancel)
    {
        await using var handle = await app.Locks.TryAcquireAsync("contended", TimeSpan.FromMilliseconds(300), cancel);
        if (handle is null)
        {
            return;
        }

        var before = await app.Database.TransactAsync(
            async tx =>
            {
                handle.Fence(tx);
                var token = await tx.GetJsonAsync<RecordVersion>(prefix + "token");
                tx.PutJson(prefix + "token", handle.FencingToken);
                return token;
            },
            cancel);
        Assert.True(before < handle.FencingToken, $"The holder of {handle.FencingToken} has written after that of {before}.");
    }
}
