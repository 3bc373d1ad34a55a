using System.Text.Json.Nodes;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.DependencyInjection;
using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.NullObjects;

namespace Flotilla.Extensions.Tests;

/// <summary>Local copies in several applications. Entries last an hour, so only the backplane ends a copy.</summary>
[CollectionDefinition(nameof(HybridCacheTests), DisableParallelization = true)] // One test ends all watches of the shared node.
[Collection(nameof(HybridCacheTests))]
public sealed class HybridCacheTests(SharedCluster shared)
{
    private static readonly FusionCacheEntryOptions Local = new(TimeSpan.FromHours(1))
    {
        SkipDistributedCacheRead = true,
        SkipDistributedCacheWrite = true,
    };

    private readonly string _own = SharedCluster.NewPrefix();

    [Fact]
    public async Task An_entry_of_release_1_7_is_read_with_the_options_of_its_key()
    {
        await shared.Database.PutAsync(
            _own + "v2/a",
            """{"Value":12,"Timestamp":639338961547486004,"LogicalExpirationTimestamp":670874961547486004,"Tags":null,"Metadata":null}""");
        await using var app = shared.App(flotilla => flotilla.WithHybridCache(
            static fusion => fusion.WithOptions(static options => options.DefaultEntryOptionsProvider = new NoCopies()), _own));
        Assert.Equal(12, await app.GetRequiredService<HybridCache>().GetOrCreateAsync("a", static _ => ValueTask.FromResult(0)));
        Assert.False((await Fusion(app).TryGetAsync<int>("a", Local)).HasValue);
    }

    [Fact]
    public void An_option_that_would_have_no_effect_is_refused()
    {
        using var backplane = shared.App(flotilla => flotilla.WithHybridCache(fusion => fusion.WithBackplane(new NullBackplane())));
        Assert.Throws<NotSupportedException>(backplane.GetRequiredService<HybridCache>);
        using var metrics = shared.App(
            static flotilla => flotilla.WithHybridCache().Services.AddHybridCache(static options => options.ReportTagMetrics = true));
        Assert.Throws<NotSupportedException>(metrics.GetRequiredService<HybridCache>);
    }

    [Fact]
    public async Task A_tuple_reaches_another_process_whole()
    {
        await using ServiceProvider first = App(), second = App();
        await Fusion(first).SetAsync("a", (7, "seven"));
        Assert.Equal((7, "seven"), await Fusion(second).GetOrDefaultAsync<(int, string)>("a"));
    }

    [Fact]
    public async Task A_change_by_hand_counts_and_an_own_write_or_a_new_expiry_does_not()
    {
        await using var app = App();
        var cache = Fusion(app);
        await cache.SetAsync("a", "first");
        var record = await shared.Database.ScanAsync(_own).SingleAsync();
        Assert.Equal($"{_own}v2/a", record.Key.ToString());
        await shared.Database.PutAsync(record.Key, record.Value, TimeSpan.FromHours(2));

        // The changes of one shard arrive in order. The hash tag gives this entry the slot of the other one.
        var beside = $"{{{record.Key}}}";
        await cache.SetAsync(beside, "x", Local);
        await shared.Database.PutAsync($"{_own}v2/{beside}", "y");
        await Eventually.IsTrueAsync(() => !cache.TryGet<string>(beside, Local).HasValue, "the changes have arrived");
        Assert.Equal("first", await cache.GetOrDefaultAsync<string>("a", options: Local));

        await shared.Database.PutAsync(record.Key, record.Value.ToString().Replace("first", "by hand", StringComparison.Ordinal));
        await SeesAsync(cache, "by hand");
        await shared.Database.DeleteAsync(record.Key);
        await SeesAsync(cache, null);
    }

    [Fact]
    public async Task An_entry_that_skips_the_shared_cache_is_announced_by_a_record_that_expires()
    {
        await using ServiceProvider first = App(), second = App();
        var (writer, reader) = (Fusion(first), Fusion(second));
        await reader.SetAsync("a", "old", Local.Duplicate().SetSkipBackplaneNotifications(true));
        await writer.SetAsync("a", "new", Local);
        await SeesAsync(reader, null);
        await shared.UntilAsync(_own, static records => records is [], "the announcement has expired");
        Assert.Equal("new", await writer.GetOrDefaultAsync<string>("a"));
    }

    [Fact]
    public async Task Copies_go_after_a_removal_that_finds_no_record_and_after_a_write_that_is_refused()
    {
        await using ServiceProvider first = App(), second = App();
        var (writer, reader) = (Fusion(first), Fusion(second));
        await reader.SetAsync("a", "local", Local.Duplicate().SetSkipBackplaneNotifications(true));
        await writer.RemoveAsync("a");
        await SeesAsync(reader, null);
        await writer.SetAsync("a", "old");
        await SeesAsync(reader, "old");
        await writer.SetAsync("a", new string('x', 1_100_000));
        await SeesAsync(reader, null);
    }

    [Fact]
    public async Task Readers_that_race_with_writers_end_with_the_last_value()
    {
        await using ServiceProvider first = App(), second = App();
        IFusionCache[] caches = [Fusion(first), Fusion(second)];
        await Task.WhenAll(Enumerable.Range(0, 40).Select(static number => $"{number}").Select(async key =>
        {
            await Task.WhenAll(Enumerable.Range(0, 8).Select(i => Task.Run(async () =>
            {
                for (var round = 0; round < 10; round++)
                {
                    await (i < 4 ? caches[i % 2].SetAsync(key, $"{i}.{round}").AsTask() : caches[i % 2].TryGetAsync<string>(key).AsTask());
                }
            })));
            var stored = JsonNode.Parse((await shared.Database.GetStringAsync($"{_own}v2/{key}"))!)!["Value"]!.GetValue<string>();
            await Task.WhenAll(caches.Select(cache => SeesAsync(cache, stored, key)));
        }));
    }

    [Fact]
    public async Task A_process_that_hears_nothing_drops_its_copies()
    {
        using var balancer = new Balancer(shared.Cluster.Nodes[0].Address);
        var clock = new ManualClock(Pauses.Slept);
        await using var app = App($"{balancer.Address},directRouting=false", time: clock);
        var cache = Fusion(app);
        await cache.SetAsync("a", "old");
        await SeesAsync(cache, "old");
        balancer.Stop();
        await Eventually.IsTrueAsync(
            () =>
            {
                clock.Advance(EndlessWatch.LongestSilence); // Advances the clock again, in case a last heartbeat was still in flight.
                return !cache.TryGet<string>("a", Local).HasValue;
            },
            "the copy is gone");
    }

    [Fact]
    public async Task After_a_watch_has_lost_its_cursor_all_copies_go_and_changes_count_again()
    {
        await using ServiceProvider first = App(), second = App();
        var (writer, reader) = (Fusion(first), Fusion(second));
        await reader.SetAsync("a", "old", Local.Duplicate().SetSkipBackplaneNotifications(true));
        Assert.Equal(CallOutcome.Ok, (await shared.Database.Client.RenewVersionsAsync(0, TimeSpan.FromSeconds(1))).Outcome);
        await SeesAsync(reader, null);
        await writer.SetAsync("a", "1");
        await SeesAsync(reader, "1");
        await writer.SetAsync("a", "2");
        await SeesAsync(reader, "2");
    }

    [Theory]
    [InlineData("read old, hear new, store", true)]
    [InlineData("read nothing, hear new, store", true)]
    [InlineData("begin, hear new, wait, read old, store", true)]
    [InlineData("begin, miss, wait, read old, store", true)]
    [InlineData("read old, miss, store", true)]
    [InlineData("read old, write new, hear new, store", true)]
    [InlineData("write new, store, hear new", false)]
    [InlineData("hear new, wait, begin, read new, store", false)]
    [InlineData("read old, wait, write new, store, hear new", false)]
    public void A_copy_that_is_stored_after_its_change_is_dropped_by_the_next_sweep(string story, bool isDropped)
    {
        var (now, began) = (10_000L, 10_000L);
        using var memory = new MemoryCache(new MemoryCacheOptions());
        using var copies = new LocalCopies(() => now, memory, memory.Remove);
        foreach (var step in story.Split(", ").Select(static step => step.Split(' ')))
        {
            now += step[0] == "wait" ? 2 * LocalCopies.DoubtMs : 1;
            var digest = step[^1] == "nothing" ? null : ValueDigest.Of(((FlotillaBytes)step[^1]).Memory.Span);
            switch (step[0])
            {
                case "begin": began = now; break;
                case "read": copies.Saw("a", digest, began); break;
                case "write": copies.Saw("a", digest, now); break;
                case "store": copies.Set("a", 1); break;
                case "miss": copies.DoubtAll(); break;
                case "hear" when copies.Heard("a", digest): copies.Remove("a"); break;
                default: break;
            }
        }

        copies.Sweep();
        Assert.Equal(isDropped, !copies.TryGetValue("a", out _));

        // The doubt ends.
        now += 2 * LocalCopies.DoubtMs;
        copies.Sweep();
        copies.Set("a", 1);
        copies.Sweep();
        Assert.Equal(1, memory.Count);
    }

    private static IFusionCache Fusion(ServiceProvider app) => app.GetRequiredService<IFusionCache>();

    private static Task SeesAsync(IFusionCache cache, string? value, string key = "a") =>
        Eventually.IsTrueAsync(async () => await cache.GetOrDefaultAsync<string>(key) == value, $"the cache has '{value}'");

    private ServiceProvider App(string? connection = null, TimeProvider? time = null) => shared.App(
        flotilla => flotilla.WithHybridCache(
            fusion => fusion.WithDefaultEntryOptions(static entry => entry.Duration = TimeSpan.FromHours(1)),
            _own),
        connection,
        time);

    private sealed class NoCopies : FusionCacheEntryOptionsProvider
    {
        public override FusionCacheEntryOptions GetEntryOptions(FusionCacheEntryOptionsProviderContext ctx, string key, out bool canMutate)
        {
            canMutate = true;
            return new FusionCacheEntryOptions { SkipMemoryCacheWrite = true };
        }
    }
}
