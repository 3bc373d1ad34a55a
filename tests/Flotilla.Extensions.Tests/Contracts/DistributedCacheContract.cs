using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;

namespace Flotilla.Extensions.Tests.Contracts;

public abstract class DistributedCacheContract : Contract<IDistributedCache>
{
    [Fact]
    public async Task Keys_differ_by_case_and_an_empty_value_is_one()
    {
        var writer = Process();
        var reader = Process();
        await writer.SetAsync("a", []);
        await writer.SetAsync("A", [1], new() { SlidingExpiration = Hour });
        Assert.Empty((await reader.GetAsync("a"))!);
        await writer.RemoveAsync("a");
        await writer.RemoveAsync("a");
        await writer.RefreshAsync("a");
        Assert.Null(await reader.GetAsync("a"));
        Assert.Equal([1], await reader.GetAsync("A"));
    }

    [Fact]
    public async Task Null_is_neither_a_key_nor_a_value()
    {
        var cache = Process();
        await Assert.ThrowsAsync<ArgumentNullException>(() => cache.GetAsync(null!));
        await Assert.ThrowsAsync<ArgumentNullException>(() => cache.SetAsync("a", null!, new DistributedCacheEntryOptions()));
    }

    [Fact]
    public async Task A_record_of_another_type_is_an_error()
    {
        await StoreOtherTypeAsync(Own + "a");
        Assert.Matches("WRONGTYPE|wrong_type", (await Assert.ThrowsAnyAsync<Exception>(() => Process().GetAsync("a"))).Message);
    }

    protected abstract Task StoreOtherTypeAsync(string key);

    public sealed class Ours(SharedCluster shared) : DistributedCacheContract
    {
        protected override void Add(IServiceCollection services) => shared.AddTo(services).WithDistributedCache(Own);

        protected override async Task StoreOtherTypeAsync(string key)
        {
            using var redis = await RedisConnection.OpenAsync(shared.RedisPort);
            await redis.CallAsync("HSET", key, "data", "x");
        }
    }

    public sealed class Microsofts(SharedRedis redis) : DistributedCacheContract
    {
        protected override void Add(IServiceCollection services) => services.AddSingleton<IDistributedCache>(redis.Cache(Own));

        protected override Task StoreOtherTypeAsync(string key) => redis.Connection.GetDatabase().StringSetAsync(key, "x");
    }
}
