using Flotilla.Client;
using Flotilla.Extensions.Locks;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions.Tests;

/// <summary>What an application logs at the default level, Information.</summary>
public sealed class LoggingTests(SharedCluster shared)
{
    private const string Secret = "nn-at-example";

    private readonly string _own = SharedCluster.NewPrefix();

    [Fact]
    public async Task A_healthy_application_logs_nothing_for_a_request()
    {
        using var log = new LogLines(LogLevel.Information);
        await using var app = App(log);
        var hybrid = app.GetRequiredService<HybridCache>();
        var named = app.GetRequiredService<IFusionCacheProvider>().GetCache("named");
        await hybrid.GetOrCreateAsync(Secret, static _ => ValueTask.FromResult(Secret), tags: [Secret]);
        await hybrid.SetAsync(Secret, Secret);
        await hybrid.RemoveByTagAsync(Secret);
        await hybrid.RemoveAsync(Secret);
        await named.GetOrSetAsync(Secret, Secret);
        await app.GetRequiredService<IDistributedCache>().SetStringAsync(Secret, Secret);
        await app.GetRequiredService<IOutputCacheStore>().GetAsync(Secret, default);
        await (await app.GetRequiredService<FlotillaLocks>().AcquireAsync(Secret)).DisposeAsync();
        Assert.Empty(log.All);
    }

    [Fact]
    public async Task Warnings_and_errors_have_neither_keys_nor_values()
    {
        using var log = new LogLines(LogLevel.Information);
        await using var app = App(log);
        var hybrid = app.GetRequiredService<HybridCache>();
        await Assert.ThrowsAsync<IOException>(() => hybrid.GetOrCreateAsync<int>(Secret, static _ => throw new IOException()).AsTask());
        Assert.Contains(log.All, static line => line.Failure is IOException);

        await shared.Database.PutAsync($"{_own}hybrid/v2/{Secret}-garbled", Secret);
        using var redis = await RedisConnection.OpenAsync(shared.RedisPort);
        await redis.CallAsync("HSET", $"{_own}hybrid/v2/{Secret}-hash", "field", Secret);
        foreach (var key in new[] { $"{Secret}-garbled", $"{Secret}-hash" })
        {
            var lines = log.All.Count;
            await hybrid.GetOrCreateAsync(key, static _ => ValueTask.FromResult(1));
            Assert.True(log.All.Count > lines);
        }

        var handle = await app.GetRequiredService<FlotillaLocks>().AcquireAsync(Secret);
        app.GetRequiredService<FlotillaDatabase>().Dispose();
        await handle.DisposeAsync();
        Assert.Contains(log.All, static line => line.Id == 31);
        Assert.All(log.All, static line => Assert.DoesNotContain(Secret, $"{line.Text} {line.Failure}", StringComparison.Ordinal));
    }

    [Fact]
    public async Task The_level_Debug_has_the_keys()
    {
        using var log = new LogLines(LogLevel.Debug);
        await using var app = App(log, LogLevel.Debug);
        await app.GetRequiredService<HybridCache>().SetAsync(Secret, 1);
        Assert.Contains(log.All, static line => line.Text.Contains(Secret, StringComparison.Ordinal));
    }

    private ServiceProvider App(LogLines log, LogLevel level = LogLevel.Information) => shared.App(flotilla =>
    {
        var named = flotilla.Services.AddFusionCache("named").WithCacheKeyPrefixByCacheName().WithSystemTextJsonSerializer();
        flotilla.WithPrefix(_own).WithHybridCache().WithFusionCache(named, "named/").WithDistributedCache().WithOutputCache().WithLocks();
        flotilla.Services.AddLogging(logging => logging.AddProvider(log).SetMinimumLevel(level));
    });
}
