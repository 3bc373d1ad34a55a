using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.DependencyInjection;

namespace Flotilla.Extensions.Tests.Contracts;

public abstract class OutputCacheContract : Contract<IOutputCacheStore>
{
    [Fact]
    public async Task Pages_are_evicted_by_any_of_their_tags()
    {
        var (store, url) = (Process(), new string('u', 10_000));
        await store.SetAsync(url, [1], ["a", "{b}"], Hour, default);
        await store.SetAsync("near", [2], ["a/1", "ab"], Hour, default);
        await store.SetAsync("bare", [3], null, Hour, default);
        Assert.Equal([1], await store.GetAsync(url, default));
        await store.EvictByTagAsync("a", default);
        Assert.Null(await store.GetAsync(url, default));
        Assert.Equal([2], await store.GetAsync("near", default));
        Assert.Equal([3], await store.GetAsync("bare", default));
    }

    public sealed class Ours(SharedCluster shared) : OutputCacheContract
    {
        protected override void Add(IServiceCollection services) => shared.AddTo(services).WithOutputCache(Own);
    }

    public sealed class Microsofts(SharedRedis redis) : OutputCacheContract
    {
        protected override void Add(IServiceCollection services) => services.AddStackExchangeRedisOutputCache(
            options => (options.Configuration, options.InstanceName) = (redis.Configuration, Own));
    }
}
