using Flotilla.Client;
using Flotilla.Extensions.Caching;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions.Tests;

/// <summary>Caches whose process is partitioned from the cluster. Their time limits expire only when the test says so.</summary>
public sealed class CacheOutageTests : IDisposable
{
    private readonly string _own = SharedCluster.NewPrefix();
    private readonly ManualClock _clock = new(Pauses.Slept);
    private readonly MemoryCache _memory = new(new MemoryCacheOptions());
    private readonly LogLines _log = new();
    private readonly Balancer _balancer;
    private readonly ServiceProvider _isolated;
    private readonly ServiceProvider _other;

    public CacheOutageTests(SharedCluster shared)
    {
        _balancer = new Balancer(shared.Cluster.Nodes[0].Address);
        _isolated = shared.App(
            flotilla => flotilla.WithOutputCache(_own).WithHybridCache(
                fusion => Lasting(fusion.WithMemoryCache(_memory).WithOptions(static options => options.AutoRecoveryMaxItems = 5)), _own)
                .Services.AddSingleton<ILoggerProvider>(_log),
            $"{_balancer.Address},directRouting=false",
            _clock);
        _other = shared.App(flotilla => flotilla.WithHybridCache(Lasting, _own));
    }

    private IFusionCache Cache => _isolated.GetRequiredService<IFusionCache>();

    private IFusionCache Other => _other.GetRequiredService<IFusionCache>();

    public void Dispose()
    {
        // A cache that is still partitioned waits for the client's timeout, to send its pending writes.
        var disposing = Task.Run(_isolated.Dispose);
        while (!disposing.Wait(millisecondsTimeout: 20))
        {
            _clock.Advance(TimeSpan.FromHours(1));
        }

        Array.ForEach<IDisposable>([_other, _balancer, _memory, _log], static part => part.Dispose());
    }

    [Fact]
    public async Task After_a_second_of_silence_no_read_waits_and_fail_safe_has_the_last_value()
    {
        var failSafe = Cache.CreateEntryOptions(static entry => entry.SetFailSafe(true));
        await Cache.SetAsync("a", "last", failSafe, ["tag"]);
        _memory.Set("the application's", 1);
        await PartitionAsync(_balancer.Stop);
        Assert.Equal("made", await Cache.GetOrSetAsync("b", "made", tags: ["another tag"]));

        var hasFailed = false;
        await Eventually.IsTrueAsync(
            async () =>
            {
                _clock.Advance(EndlessWatch.LongestSilence);
                Assert.Equal("last", await Cache.GetOrSetAsync<string>("a", FailAsync, failSafe, ["tag"]));
                return hasFailed;
            },
            "the copy is in doubt");
        Assert.Equal(1, _memory.Get("the application's"));

        Task<string> FailAsync(CancellationToken cancel)
        {
            hasFailed = true;
            throw new IOException("the source is down too");
        }
    }

    [Theory]
    [InlineData("set", "new"), InlineData("remove", null), InlineData("remove by tag", null), InlineData("clear", null)]
    public async Task A_write_counts_at_once_in_its_process_and_for_all_after_the_outage(string write, string? value)
    {
        await Cache.SetAsync("a", "old", tags: ["tag"]);
        await PartitionAsync(_balancer.Close);
        await (write switch
        {
            "set" => Cache.SetAsync("a", "new").AsTask(),
            "remove" => Cache.RemoveAsync("a").AsTask(),
            "remove by tag" => Cache.RemoveByTagAsync("tag").AsTask(),
            _ => Cache.ClearAsync(allowFailSafe: false).AsTask(),
        });
        Assert.Equal((value, "old"), (await Cache.GetOrDefaultAsync<string>("a"), await Other.GetOrDefaultAsync<string>("a")));
        _memory.Clear();
        await EndsWithAsync("a", value);
    }

    [Fact, Trait("Hazard", "110")]
    public async Task A_process_that_only_reads_logs_the_outage_once_and_leaves_all_entries_alone()
    {
        var keys = Enumerable.Range(0, 50).Select(static number => $"{number}").ToList();
        await Task.WhenAll(keys.Append("a").Select(key => Other.SetAsync(key, "good").AsTask()));
        await PartitionAsync(_balancer.Close);
        foreach (var key in keys)
        {
            await _isolated.GetRequiredService<HybridCache>().GetOrCreateAsync(key, static _ => ValueTask.FromResult("made"));
        }

        Assert.InRange(_log.All.Count, 1, 3);
        Assert.All(_log.All, static line => Assert.Null(line.Failure));

        // Pending writes are repeated together, so this one shows when they are over.
        await Cache.RemoveAsync("a");
        await EndsWithAsync("a", null);
        await Assert.AllAsync(keys, async key => Assert.Equal("good", await Other.GetOrDefaultAsync<string>(key)));
    }

    [Theory, InlineData(false, "made"), InlineData(true, "newer")]
    public async Task The_result_of_a_factory_of_FusionCache_replaces_an_older_entry_and_deletes_none(bool isOvertaken, string value)
    {
        await Other.SetAsync("a", "older");
        await PartitionAsync(_balancer.Close);
        await Cache.GetOrSetAsync("a", "made");
        await (isOvertaken ? Other.SetAsync("a", "newer") : default);
        await EndsWithAsync("a", value);
    }

    [Fact]
    public async Task A_late_write_does_not_replace_a_newer_one()
    {
        await PartitionAsync(_balancer.Close);
        await Cache.SetAsync("a", "older");
        await Other.SetAsync("a", "newer");
        await EndsWithAsync("a", null);
    }

    [Fact]
    public async Task A_late_write_does_not_bring_a_removed_entry_back()
    {
        await PartitionAsync(_balancer.Close);
        await Cache.SetAsync("a", "older", static entry => entry.SkipMemoryCacheWrite = true);
        await Other.RemoveAsync("a");
        _balancer.Open();
        await Eventually.IsTrueAsync(
            async () => !(await Cache.TryGetAsync<string>("a", static entry => entry.SkipMemoryCacheWrite = true)).HasValue, "it is over");
        Assert.Null(await Other.GetOrDefaultAsync<string>("a"));
    }

    [Fact]
    public async Task A_removal_counts_although_its_caller_stops_waiting()
    {
        await Cache.SetAsync("a", "old");
        _balancer.Close();
        using var cancel = new CancellationTokenSource();
        var removing = Cache.RemoveAsync("a", token: cancel.Token).AsTask();
        await cancel.CancelAsync();
        await Record.ExceptionAsync(() => removing);
        await EndsWithAsync("a", null);
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task Without_capacity_for_a_key_or_a_tag_all_entries_go(bool isByTag)
    {
        await Other.SetAsync("a", "old");
        await PartitionAsync(_balancer.Close);
        for (var name = 0; name < (isByTag ? 11 : 6); name++)
        {
            await (isByTag ? Cache.RemoveByTagAsync($"{name}").AsTask() : Cache.RemoveAsync($"{name}").AsTask());
        }

        await EndsWithAsync("a", null);
    }

    [Fact]
    public async Task The_output_cache_misses_after_a_second_then_at_once_and_comes_back()
    {
        var pages = _isolated.GetRequiredService<IOutputCacheStore>();
        await pages.SetAsync("a", [1], null, TimeSpan.FromHours(1), default);
        _balancer.Close();
        var read = pages.GetAsync("a", default).AsTask();
        _clock.Advance(TimeSpan.FromSeconds(1));
        Assert.Null(await read);
        Assert.True(pages.GetAsync("a", default).AsTask().IsCompletedSuccessfully);
        Assert.True(pages.SetAsync("b", [2], null, TimeSpan.FromHours(1), default).AsTask().IsCompletedSuccessfully);
        _balancer.Open();
        await Eventually.IsTrueAsync(async () => await pages.GetAsync("a", default) is [1], "the page is served again");
    }

    [Fact]
    public async Task A_write_that_fails_does_not_stop_reads()
    {
        var database = _other.GetRequiredService<IFlotillaDatabase>();
        using var closed = new CancellationTokenSource();
        var breaker = new CircuitBreaker(database, _own, NullLogger.Instance, closed.Token) { MinDuration = TimeSpan.FromHours(1) };
        Task<int> CallAsync(bool isWrite, Task<int> call) => breaker.CallAsync("a", isWrite, () => call);
        await Assert.ThrowsAsync<FlotillaException>(() => CallAsync(isWrite: true, Task.FromException<int>(CircuitBreaker.Unavailable())));
        await Assert.ThrowsAsync<FlotillaException>(() => CallAsync(isWrite: true, Task.FromResult(1)));
        Assert.Equal(1, await CallAsync(isWrite: false, Task.FromResult(1)));
        await closed.CancelAsync();
    }

    [Fact]
    public async Task A_full_quota_does_not_stop_other_writes()
    {
        var breaker = new CircuitBreaker(_other.GetRequiredService<IFlotillaDatabase>(), _own, NullLogger.Instance, CancellationToken.None);
        var full = new FlotillaException(CallOutcome.Unavailable, "overloaded", "full") { Exhausted = ExhaustedResource.Quota };
        await Assert.ThrowsAsync<FlotillaException>(() => breaker.CallAsync("a", isWrite: true, () => Task.FromException<int>(full)));
        Assert.Equal(1, await breaker.CallAsync("a", isWrite: true, static () => Task.FromResult(1)));
    }

    [Theory, InlineData("put ", "overloaded"), InlineData("/dead", "no_quorum")]
    public async Task A_full_node_or_another_shard_that_is_dead_leaves_no_old_value(string refused, string code)
    {
        var database = new OwnDatabase(_other.GetRequiredService<IFlotillaDatabase>());
        await using var app = new ServiceCollection().AddSingleton<IFlotillaDatabase>(database)
            .AddFlotilla().WithHybridCache(Lasting, _own).Services.BuildServiceProvider();
        var cache = app.GetRequiredService<IFusionCache>();
        await Other.SetAsync("a", "old");
        await Other.SetAsync("dead", "old");
        database.Refusal = call => call.Contains(refused, StringComparison.Ordinal) ? code : null;
        await cache.SetAsync("dead", "new");
        await cache.SetAsync("a", "new");
        await Eventually.IsTrueAsync(async () => await Other.GetOrDefaultAsync<string>("a") != "old", "the first is gone");
        database.Refusal = static _ => null;
        await Eventually.IsTrueAsync(async () => await Other.GetOrDefaultAsync<string>("dead") != "old", "the second is gone");
    }

    private static void Lasting(IFusionCacheBuilder fusion) => fusion.WithDefaultEntryOptions(static entry => entry.SetDurationMin(60));

    private async Task PartitionAsync(Action cut)
    {
        var cache = Cache;
        cut();
        var read = cache.TryGetAsync<int>("first").AsTask();
        _clock.Advance(TimeSpan.FromSeconds(1));
        Assert.False((await read).HasValue);
    }

    private Task EndsWithAsync(string key, string? value)
    {
        _balancer.Open();
        return Eventually.IsTrueAsync(
            async () => await Other.GetOrDefaultAsync<string>(key) == value && await Cache.GetOrDefaultAsync<string>(key) == value,
            $"both have '{value}'");
    }
}
