using System.Collections.Concurrent;
using Flotilla.Client;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;

namespace Flotilla.Extensions.Tests.Stress;

/// <summary>
/// One seed of the stress test: two applications under each fault in turn, with steady calls and bursts. The seed fixes the faults, the
/// calls and their cancellations, but not the order of the threads.
/// </summary>
internal sealed class StressRun : IDisposable
{
    private const int BurstSize = 200;

    // Calls and their idle connections, the watches, the configuration's own client, and connections that are still closing.
    private const int MostConnections = 4 * StressedApp.MaxConnections;

    // A minute has 20 lines about locks, and a few about the cache, the watches and the settings.
    private const int MostLinesPerMinute = 45;

    private static readonly TimeSpan FaultTime = TimeSpan.FromMilliseconds(400);
    private static readonly TimeSpan ThinkTime = TimeSpan.FromMilliseconds(10);

    private readonly string _prefix = SharedCluster.NewPrefix();
    private readonly StressClock _clock = new();
    private readonly ConcurrentQueue<Exception> _violations = [];
    private readonly CancellationTokenSource _ended = new();
    private readonly List<StressedApp> _apps = [];
    private readonly SharedCluster _shared;
    private readonly Workload _workload;
    private readonly Random _random;
    private int _lastSetting;
    private int _lastCached;

    public StressRun(SharedCluster shared, int seed)
    {
        (_shared, _random, _workload) = (shared, new Random(seed), new Workload(_prefix));
        Ticking = _clock.RunAsync(_ended.Token);
    }

    /// <summary>Fails if a timer's callback throws, which would end a real process.</summary>
    public Task Ticking { get; }

    /// <summary>The most memory of the process at the end of a fault, or of the run.</summary>
    public long PeakBytes { get; private set; }

    public async Task RunAsync()
    {
        await StartAsync();
        using var stop = new CancellationTokenSource();
        List<Task> work = [.. _apps.SelectMany(app => SteadyWork(app, stop.Token)), CheckAsync(ChangeEntryAsync(stop.Token), stop.Token)];
        var faults = Enum.GetValues<NetworkFault>();
        _random.Shuffle(faults);
        foreach (var fault in faults)
        {
            _apps.ForEach(app => app.Proxy.Begin(fault));
            work.Add(BurstAsync());
            await ChangeSettingAsync(isMistyped: _random.Next(2) == 0);
            await Task.Delay(FaultTime, _clock);
            MeasureMemory();
            if (fault == NetworkFault.Hold || _random.Next(4) == 0)
            {
                Pause();
            }
        }

        _apps.ForEach(static app => app.Proxy.Begin(NetworkFault.None));
        await stop.CancelAsync();
        await Task.WhenAll(work);
        Assert.True(_violations.IsEmpty, $"{_violations.Count} violations, the first of them: {_violations.FirstOrDefault()}");
        await CheckEndAsync();
        _apps.ForEach(CheckBounds);
        MeasureMemory();
    }

    public void Dispose()
    {
        _apps.ForEach(static app => app.Dispose());
        _ended.Cancel();
        _ended.Dispose();
    }

    private static async Task<int?> ReadChangingAsync(StressedApp app) => await app.Hybrid.GetOrCreateAsync<int?>(
        "changing", static _ => default, new() { Flags = HybridCacheEntryFlags.DisableUnderlyingData });

    private async Task StartAsync()
    {
        await using (var direct = _shared.App(flotilla => flotilla.WithPrefix(_prefix).WithHybridCache()))
        {
            var cache = direct.GetRequiredService<HybridCache>();
            await Task.WhenAll(Enumerable.Range(0, Workload.GoodEntries).Select(entry => cache.SetAsync($"good/{entry}", entry).AsTask()));
        }

        for (var app = 0; app < 2; app++)
        {
            _apps.Add(new StressedApp(_shared.Cluster.Nodes[0].Address, _prefix, _clock, _random.Next()));
            await _apps[app].StartAsync();
        }
    }

    private List<Task> SteadyWork(StressedApp app, CancellationToken stop)
    {
        Workload.Call[] calls = [.. _workload.Calls, Workload.ReadCacheAsync, Workload.ReadCacheAsync];
        return
        [
            .. calls.Select(call => RepeatAsync(app, call, new Random(_random.Next()), stop)),
            .. Enumerable.Range(0, 4).Select(_ => CheckAsync(_workload.WatchAsync(app, stop), stop)),
            CheckAsync(FollowSettingAsync(app, stop), stop),
        ];
    }

    private async Task RepeatAsync(StressedApp app, Workload.Call call, Random random, CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            await CallAsync(app, call, random.Next());
            await Task.Delay(random.Next(20), CancellationToken.None);
        }
    }

    private Task BurstAsync()
    {
        var (app, call) = (_apps[_random.Next(_apps.Count)], _workload.Calls[_random.Next(_workload.Calls.Count)]);
        return Task.WhenAll(Enumerable.Range(0, BurstSize).Select(_ => CallAsync(app, call, _random.Next())));
    }

    /// <summary>A third of the callers give up within 200 ms.</summary>
    private async Task CallAsync(StressedApp app, Workload.Call call, int number)
    {
        var givesUpAfter = number % 3 == 0 ? TimeSpan.FromMilliseconds(number / 3 % 200) : Timeout.InfiniteTimeSpan;
        using var cancel = new CancellationTokenSource(givesUpAfter, _clock);
        try
        {
            await call(app, number, cancel.Token);
        }
        catch (Exception failure)
        {
            var isExpected = failure is FlotillaException { Outcome: not CallOutcome.Failed } or FlotillaException { FailedCheck: not null }
                || (failure is OperationCanceledException && cancel.IsCancellationRequested);
            if (!isExpected)
            {
                _violations.Enqueue(failure);
            }
        }
    }

    /// <summary>Notes any failure of work that should run until it is stopped.</summary>
    private async Task CheckAsync(Task work, CancellationToken stop)
    {
        try
        {
            await work;
        }
        catch (Exception failure)
        {
            if (failure is not OperationCanceledException || !stop.IsCancellationRequested)
            {
                _violations.Enqueue(failure);
            }
        }
    }

    /// <summary>As after a pause of the processes, all timeouts expire at the moment at which the waiting answers arrive.</summary>
    private void Pause()
    {
        _apps.ForEach(static app => app.Proxy.Begin(NetworkFault.None));
        _clock.Advance(TimeSpan.FromSeconds(_random.Next(1, 30)));
    }

    private async Task ChangeSettingAsync(bool isMistyped) =>
        await _shared.Database.PutAsync(_prefix + "{config}/Shop/MaxItems", isMistyped ? "2O" : $"{++_lastSetting}");

    private async Task FollowSettingAsync(StressedApp app, CancellationToken stop)
    {
        for (var last = 0; ; await Task.Delay(ThinkTime, stop))
        {
            var now = app.MaxItems;
            Assert.InRange(now, last, _lastSetting);
            last = now;
        }
    }

    private async Task ChangeEntryAsync(CancellationToken stop)
    {
        while (true)
        {
            await _apps[0].Hybrid.SetAsync("changing", ++_lastCached, cancellationToken: CancellationToken.None);
            _ = await ReadChangingAsync(_apps[1]);
            await Task.Delay(ThinkTime, stop);
        }
    }

    /// <summary>Without faults, all parts work again, and have lost nothing.</summary>
    private async Task CheckEndAsync()
    {
        await ChangeSettingAsync(isMistyped: false);
        foreach (var app in _apps)
        {
            await Eventually.IsTrueAsync(() => app.MaxItems == _lastSetting, "the last setting has arrived");
            await Eventually.IsTrueAsync(async () => (await ReadChangingAsync(app) ?? _lastCached) == _lastCached, "no old value is left");
            await Eventually.IsTrueAsync(() => AcquiresAsync(app), "the lock is free");
        }

        var (least, most) = _workload.Increments;
        Assert.InRange(long.Parse(await _shared.Database.GetStringAsync(_workload.Counter) ?? "0"), least, most);
        Assert.Equal(Workload.GoodEntries, await _shared.Database.ScanAsync(_prefix + "hybrid/v2/good/").CountAsync());

        static async Task<bool> AcquiresAsync(StressedApp app)
        {
            try
            {
                await using var handle = await app.Locks.TryAcquireAsync("contended");
                return handle is not null;
            }
            catch (FlotillaException)
            {
                return false;
            }
        }
    }

    private void MeasureMemory()
    {
        GC.Collect();
        PeakBytes = Math.Max(PeakBytes, GC.GetTotalMemory(forceFullCollection: false));
    }

    private void CheckBounds(StressedApp app)
    {
        Assert.True(app.Proxy.MostConnections <= MostConnections, $"An application had {app.Proxy.MostConnections} connections.");

        var lines = app.Log.All.ToList();
        var frequent = lines.CountBy(static line => line.Id).OrderBy(static kind => kind.Value).LastOrDefault().Key;
        Assert.True(
            lines.Count <= MostLinesPerMinute * Math.Ceiling(_clock.Elapsed.TotalMinutes),
            $"{lines.Count} warnings in {_clock.Elapsed}, most like: {lines.Find(line => line.Id == frequent).Text}");
        Assert.DoesNotContain(lines, static line => line.Failure is not null && line.Id != 11);
    }
}
