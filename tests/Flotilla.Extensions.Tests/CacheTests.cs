using System.Buffers;
using System.Buffers.Binary;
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
            foreach (var value in new[] { [], [.. SlidingHeader.Mark], new SlidingHeader(1, 2).Before([4]) })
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

    [Theory, InlineData(false), InlineData(true)]
    public async Task A_sliding_entry_lives_one_window_after_its_last_use(bool isRefresh)
    {
        var header = new SlidingHeader((long)Hour.TotalMilliseconds, long.MaxValue);
        await using var app = shared.App(flotilla => flotilla.WithDistributedCache(_own));
        var cache = app.GetRequiredService<IDistributedCache>();
        await cache.SetAsync("a", [1], new() { SlidingExpiration = Hour });
        await ExpiresInAnHourAsync();

        // Release 1.10.0 has stored the time of the write, and a time to live of a window and a quarter.
        var earlier = header.Before([1]);
        BinaryPrimitives.WriteInt64LittleEndian(earlier.AsSpan(20), DateTimeOffset.UtcNow.ToUnixTimeMilliseconds());
        var version = await shared.Database.PutAsync(_own + "a", earlier, 1.25 * Hour);
        if (isRefresh)
        {
            await cache.RefreshAsync("a");
        }
        else
        {
            Assert.Equal([1], await cache.GetAsync("a"));
            await shared.UntilAsync(_own, records => records.Single().Version != version, "the read has extended the entry");
        }

        await ExpiresInAnHourAsync();

        async Task ExpiresInAnHourAsync()
        {
            var record = (await shared.Database.GetAsync(_own + "a"))!;
            Assert.InRange(record.ExpiresAt!.Value - DateTimeOffset.UtcNow, 0.95 * Hour, Hour + TimeSpan.FromSeconds(2));
            Assert.Equal([.. header.Before([])[..20], .. new byte[8], 1], record.Value.ToArray());
        }
    }

    [Fact]
    public async Task Reads_that_follow_closely_share_one_extension()
    {
        await using var app = shared.App(flotilla => flotilla.WithDistributedCache(_own), time: new ManualClock());
        var cache = app.GetRequiredService<IDistributedCache>();
        await cache.SetAsync("a", [1], new() { SlidingExpiration = Hour });
        await cache.RefreshAsync("a");
        var extended = await shared.Database.GetAsync(_own + "a");
        await cache.GetAsync("a");
        await cache.RefreshAsync("a");
        Assert.Equal(extended, await shared.Database.GetAsync(_own + "a"));
    }

    [Theory, InlineData(0, 100), InlineData(950, 50)]
    public void A_sliding_entry_never_lives_past_its_end(long nowMs, long lifeMs) =>
        Assert.Equal(lifeMs, new SlidingHeader(WindowMs: 100, EndsAtMs: 1000).LifeMs(nowMs));

    [Fact]
    public void One_process_reads_what_another_has_protected()
    {
        using ServiceProvider first = App(), second = App();
        Assert.Equal("cookie", second.GetDataProtector("test").Unprotect(first.GetDataProtector("test").Protect("cookie")));
        Assert.Single(shared.Database.ScanAsync(_own).ToBlockingEnumerable());

        ServiceProvider App() => shared.App(flotilla => flotilla.WithDataProtection(_own));
    }
}
