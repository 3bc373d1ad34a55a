using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.DependencyInjection;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions.Tests.Contracts;

public abstract class FusionCacheContract : Contract<IFusionCache>
{
    private Action<IFusionCacheBuilder>? _choose;

    [Theory, InlineData(null), InlineData("shop:")]
    public async Task Others_see_a_write_a_removal_a_removed_tag_and_a_clear(string? keyPrefix)
    {
        _choose = fusion => fusion.WithCacheKeyPrefix(keyPrefix);
        var (writer, reader, made) = (Process(), Process(), 0);
        async Task<string> ReadAsync() => await reader.GetOrSetAsync("a", _ => Task.FromResult($"made {++made}"), tags: ["tag"]);
        Task SeesAsync(string value) => Eventually.IsTrueAsync(async () => await ReadAsync() == value, value);

        await SeesAsync("made 1");
        await writer.SetAsync("a", "written");
        await SeesAsync("written");
        await writer.RemoveAsync("a");
        await SeesAsync("made 2");
        await writer.RemoveByTagAsync("tag");
        await SeesAsync("made 3");
        await writer.ClearAsync(allowFailSafe: false);
        await SeesAsync("made 4");
        await writer.ClearAsync(allowFailSafe: true);
        await SeesAsync("made 5");
    }

    [Fact]
    public async Task A_given_memory_cache_has_the_copies()
    {
        using var memory = new MemoryCache(new MemoryCacheOptions());
        _choose = fusion => fusion.WithMemoryCache(memory);
        await Process().SetAsync("a", 1);
        Assert.Contains("a", memory.Keys);
    }

    protected override void Add(IServiceCollection services)
    {
        var fusion = services.AddFusionCache().WithSystemTextJsonSerializer().WithDefaultEntryOptions(new FusionCacheEntryOptions(Hour));
        Share(fusion);
        _choose?.Invoke(fusion);
    }

    protected abstract void Share(IFusionCacheBuilder fusion);

    public sealed class Ours(SharedCluster shared) : FusionCacheContract
    {
        protected override void Share(IFusionCacheBuilder fusion) => shared.AddTo(fusion.Services).WithFusionCache(fusion, Own);
    }

    public sealed class OnRedis(SharedRedis redis) : FusionCacheContract
    {
        protected override void Share(IFusionCacheBuilder fusion) => fusion
            .WithOptions(options => (options.BackplaneChannelPrefix, options.WaitForInitialBackplaneSubscribe) = (Own, true))
            .WithDistributedCache(redis.Cache(Own))
            .WithStackExchangeRedisBackplane(options => options.Configuration = redis.Configuration);
    }
}
