using Medallion.Threading;
using Medallion.Threading.Redis;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using StackExchange.Redis;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions.Tests.Contracts;

/// <summary>An application that starts while its store is down.</summary>
public abstract class OutageContract : Contract<IServiceProvider>
{
    private readonly string _nobody = $"127.0.0.1:{TestPorts.Next()}";

    [Fact]
    public async Task Caches_with_a_factory_call_it()
    {
        var app = Process();
        Assert.Equal(1, await app.GetRequiredService<HybridCache>().GetOrCreateAsync("a", static _ => ValueTask.FromResult(1)));
        Assert.Equal(2, await app.GetRequiredService<IFusionCache>().GetOrSetAsync("b", 2, tags: ["tag"]));
        await app.GetRequiredService<IFusionCache>().RemoveAsync("b");
        Assert.Equal(3, await app.GetRequiredService<IFusionCache>().GetOrSetAsync("b", 3));
    }

    [Fact]
    public async Task Sessions_evictions_and_locks_throw()
    {
        var app = Process();
        var cache = app.GetRequiredService<IDistributedCache>();
        Task[] calls =
        [
            cache.GetAsync("a"), cache.SetAsync("a", [1]), cache.RemoveAsync("a"), cache.RefreshAsync("a"),
            app.GetRequiredService<IOutputCacheStore>().EvictByTagAsync("a", default).AsTask(),
            app.GetRequiredService<IDistributedLockProvider>().TryAcquireLockAsync("a").AsTask(),
        ];
        await Assert.AllAsync(calls, static async call => Assert.Matches(
            "RedisConnectionException|FlotillaException", $"{await Record.ExceptionAsync(() => call)}"));
    }

    public sealed class Ours : OutageContract
    {
        protected override void Add(IServiceCollection services) =>
            services.AddFlotilla($"{_nobody},timeout=200ms").WithHybridCache().WithDistributedCache().WithOutputCache().WithLocks();
    }

    public sealed class OnRedis : OutageContract
    {
        protected override void Add(IServiceCollection services)
        {
            var settings = ConfigurationOptions.Parse($"{_nobody},abortConnect=false,connectTimeout=200");
            settings.BacklogPolicy = BacklogPolicy.FailFast;
            services.AddStackExchangeRedisCache(options => options.ConfigurationOptions = settings).AddHybridCache();
            services.AddStackExchangeRedisOutputCache(options => options.ConfigurationOptions = settings);
            services.AddFusionCache().WithSystemTextJsonSerializer().WithRegisteredDistributedCache();
            services.AddSingleton(_ => ConnectionMultiplexer.Connect(settings)).AddSingleton<IDistributedLockProvider>(
                static app => new RedisDistributedSynchronizationProvider(app.GetRequiredService<ConnectionMultiplexer>().GetDatabase()));
        }
    }
}
