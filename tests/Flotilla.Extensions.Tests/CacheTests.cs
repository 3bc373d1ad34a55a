using System.Buffers;
using Flotilla.Client;
using Flotilla.Extensions.Caching;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;

namespace Flotilla.Extensions.Tests;

/// <summary>The distributed cache, and the keys of data protection.</summary>
public sealed class CacheTests(SharedCluster shared)
{
    private static readonly TimeSpan Hour = TimeSpan.FromHours(1);

    private readonly string _own = SharedCluster.NewPrefix();

    [Fact]
    public async Task An_entry_without_a_sliding_expiry_is_a_plain_record()
    {
        await using var app = shared.App(flotilla => flotilla.WithDistributedCache(_own));
        var cache = app.GetRequiredService<IDistributedCache>();
        await cache.SetStringAsync("a", "text");
        Assert.Equal("text", await shared.Database.GetStringAsync(_own + "a"));
        await shared.Database.PutAsync(_own + "a", "by hand");
        Assert.Equal("by hand", await cache.GetStringAsync("a"));
        await cache.RemoveAsync("a");
        Assert.Null(await cache.GetAsync("a"));
        await cache.RefreshAsync("a");
    }

    [Fact]
    public void Any_bytes_come_back_by_each_method()
    {
        using var app = shared.App(flotilla => flotilla.WithDistributedCache(_own));
        var cache = app.GetRequiredService<IBufferDistributedCache>();
        DistributedCacheEntryOptions[] lives =
            [new(), new() { SlidingExpiration = TimeSpan.MaxValue }, new() { AbsoluteExpiration = DateTimeOffset.MaxValue }];
        foreach (var life in lives)
        {
            foreach (var value in new[] { [], [.. SlidingHeader.Mark], new SlidingHeader(1, 2, 3).Before([4]) })
            {
                cache.Set("a", new ReadOnlySequence<byte>(value), life);
                var read = new ArrayBufferWriter<byte>();
                Assert.True(cache.TryGet("a", read));
                Assert.Equal(value, read.WrittenSpan);
                Assert.Equal(value, cache.Get("a"));
            }
        }

        Assert.False(cache.TryGet("b", new ArrayBufferWriter<byte>()));
    }

    [Fact]
    public async Task Entries_expire()
    {
        await using var app = shared.App(flotilla => flotilla.WithDistributedCache(_own));
        var (cache, soon) = (app.GetRequiredService<IDistributedCache>(), TimeSpan.FromMilliseconds(50));
        await cache.SetAsync("absolute", [1], new() { AbsoluteExpirationRelativeToNow = soon, SlidingExpiration = Hour });
        await cache.SetAsync("sliding", [1], new() { SlidingExpiration = soon });
        await cache.SetAsync("past", [1]);
        await cache.SetAsync("past", [2], new() { AbsoluteExpiration = DateTimeOffset.UnixEpoch });
        await shared.UntilAsync(_own, static records => records is [], "all entries have expired");
    }

    [Fact]
    public async Task Reads_write_a_sliding_entry_only_after_a_quarter_of_its_window()
    {
        var clock = new ManualClock();
        await using var app = shared.App(flotilla => flotilla.WithDistributedCache(_own).Services.AddSingleton<TimeProvider>(clock));
        var cache = app.GetRequiredService<IDistributedCache>();
        await cache.SetAsync("a", [1], new() { SlidingExpiration = Hour });
        var first = (await shared.Database.Client.ListAsync(((FlotillaBytes)_own).Memory, 1)).Document!.Items[0];
        Assert.InRange(first.ExpiresAtMs!.Value - clock.GetUtcNow().ToUnixTimeMilliseconds(), 74 * 60_000, 77 * 60_000);

        clock.Advance(TimeSpan.FromMinutes(15));
        await cache.GetAsync("a");
        await cache.RefreshAsync("a");
        Assert.Equal(first.Version, await VersionAsync());
        clock.Advance(TimeSpan.FromSeconds(1));
        Assert.Equal([1], await cache.GetAsync("a"));
        await shared.UntilAsync(_own, records => $"{records.Single().Version}" != first.Version, "the read has extended the entry");
        var second = await VersionAsync();
        clock.Advance(Hour);
        await Eventually.IsTrueAsync(
            async () =>
            {
                await cache.RefreshAsync("a"); // It does nothing until the write of the read has its answer.
                return await VersionAsync() != second;
            },
            "a refresh has extended the entry");
        Assert.Equal([1], await cache.GetAsync("a"));

        async Task<string> VersionAsync() => (await shared.Database.GetAsync(_own + "a"))!.Version.ToString();
    }

    [Fact]
    public void A_sliding_entry_lives_a_window_after_each_read_and_never_past_its_end()
    {
        var random = new Random(30);
        for (var run = 0; run < 1000; run++)
        {
            var header = new SlidingHeader(random.Next(1, 1000), random.Next(1, 10_000), 0);
            for (var now = 0L; now < header.WrittenAtMs + header.LifeMs; now += random.NextInt64(1, header.WindowMs + 1))
            {
                header = header.IsDue(now) ? header with { WrittenAtMs = now } : header;
                Assert.InRange(header.WrittenAtMs + header.LifeMs, Math.Min(now + header.WindowMs, header.EndsAtMs), header.EndsAtMs);
            }
        }

        Assert.True(new SlidingHeader(100, long.MaxValue, 5000).IsDue(1000), "the writer's clock was far ahead");
    }

    [Fact]
    public void One_process_reads_what_another_has_protected()
    {
        using ServiceProvider first = App(), second = App();
        Assert.Equal("cookie", second.GetDataProtector("test").Unprotect(first.GetDataProtector("test").Protect("cookie")));
        Assert.Single(shared.Database.ScanAsync(_own).ToBlockingEnumerable());

        ServiceProvider App() => shared.App(flotilla => flotilla.WithDataProtection(_own));
    }
}
