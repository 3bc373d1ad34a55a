using System.Text;
using Flotilla.Client;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// Configures a FusionCache to use Flotilla as its distributed cache and its backplane (the channel that invalidates local copies). This
/// happens when the cache is built, after all choices of the application.
/// </summary>
internal sealed class FusionSetup(IFusionCacheBuilder fusion, bool isHybrid)
{
    private const int DefaultPendingKeys = 100_000;
    private const int MaxRecordKeyBytes = 4096;

    /// <summary>How long the invalidation of a tag is remembered, as in Microsoft's <c>HybridCache</c>.</summary>
    private static readonly TimeSpan TagLife = TimeSpan.FromDays(1000);

    /// <summary>Set once the cache is built.</summary>
    public EntrySerializer? Serializer { get; private set; }

    /// <summary>The options of the entries that hold the invalidations of tags. Set once the cache is built.</summary>
    public FusionCacheEntryOptions? TagOptions { get; private set; }

    /// <summary>The length in UTF-8 of the longest key that the cache can store and invalidate. Set once the cache is built.</summary>
    public int MaxKeyBytes { get; private set; }

    /// <summary>The running fills of <c>HybridCache</c>, which the backplane tells of the changes of other processes.</summary>
    public SharedFills Fills { get; } = new();

    /// <summary>Sets the builder's serializer, caches, backplane and logger. Returns the backplane.</summary>
    public FlotillaBackplane Apply(IServiceProvider services, FusionCacheOptions options, string prefix)
    {
        // The application must not have chosen a distributed cache or a backplane, in any of the ways that FusionCache offers.
        var hasOtherCache = fusion.DistributedCache is not null || fusion.DistributedCacheFactory is not null
            || fusion.ThrowIfMissingDistributedCache;
        var hasOtherBackplane = fusion.Backplane is not null || fusion.BackplaneFactory is not null || fusion.ThrowIfMissingBackplane;
        if (hasOtherCache || hasOtherBackplane)
        {
            throw new NotSupportedException($"{fusion.CacheName} uses Flotilla. Remove its other distributed cache or backplane.");
        }

        var memory = Resolve(fusion.UseRegisteredMemoryCache, fusion.MemoryCacheServiceKey, fusion.MemoryCacheFactory, fusion.MemoryCache);
        var wantsOwnMemory = memory is not null || fusion.ThrowIfMissingMemoryCache;
        if (wantsOwnMemory && memory is not MemoryCache)
        {
            throw new NotSupportedException($"The memory cache of {fusion.CacheName} must be a MemoryCache, which lists its keys.");
        }

        Serializer = new EntrySerializer(
            Resolve(fusion.UseRegisteredSerializer, fusion.SerializerServiceKey, fusion.SerializerFactory, fusion.Serializer)
                ?? throw new InvalidOperationException($"{fusion.CacheName} needs a serializer, such as WithSystemTextJsonSerializer."),
            isHybrid ? services : null);
        var database = services.GetRequiredService<IFlotillaDatabase>();
        var logger = services.GetRequiredService<ILogger<FlotillaBackplane>>();
        var backplane = new FlotillaBackplane(database, prefix, memory as MemoryCache ?? new(new MemoryCacheOptions()), logger);
        var pending = new PendingWrites(database, backplane, Serializer, logger)
        {
            MaxKeys = options.EnableAutoRecovery ? options.AutoRecoveryMaxItems ?? DefaultPendingKeys : null,
        };
        var breaker = new CircuitBreaker(database, backplane.Entries, logger, backplane.Closed)
        {
            Metrics = new CacheMetrics(prefix),
            MinDuration = options.DistributedCacheCircuitBreakerDuration,
            OwnTimeout = () => options.DefaultEntryOptions.DistributedCacheHardTimeout,
        };
        var outage = new Outage(breaker, backplane, pending, options, logger)
        {
            FlushTimeout = ((database as FlotillaDatabase)?.Client.Options ?? new() { Endpoints = [] }).Timeout,
        };
        backplane.Outage = outage;
        backplane.ChangedElsewhere = OutdateFills;
        var keyPrefix = fusion.UseCacheKeyPrefix ? fusion.CacheKeyPrefix : options.CacheKeyPrefix;
        MaxKeyBytes = MaxRecordKeyBytes - Encoding.UTF8.GetByteCount($"{prefix}removed/{keyPrefix}:");

        // FusionCache forgets the invalidation of a tag after 10 days, which would bring back the entries that live longer.
        TagOptions = options.TagsDefaultEntryOptions;
        TagOptions.DistributedCacheFailSafeMaxDuration ??= TagOptions.FailSafeMaxDuration > TagLife ? null : TagLife;

        // A logger that the application has given to this cache gets FusionCache's messages as they are.
        if (fusion is { UseRegisteredLogger: true, LoggerServiceKey: null })
        {
            fusion.WithLogger(new FusionLogger(services.GetRequiredService<ILogger<FusionCache>>()));
        }

        // The breaker and the pending writes replace FusionCache's circuit breaker and auto-recovery, so those are switched off.
        options.EnableAutoRecovery = false;
        options.DistributedCacheCircuitBreakerDuration = TimeSpan.Zero;

        // FusionCache would warn of each failed call, with a stack trace. The breaker logs an outage once, and Outage the other failures.
        options.DistributedCacheErrorsLogLevel = Quiet(options.DistributedCacheErrorsLogLevel);
        options.DistributedCacheSyntheticTimeoutsLogLevel = Quiet(options.DistributedCacheSyntheticTimeoutsLogLevel);
        options.BackplaneErrorsLogLevel = Quiet(options.BackplaneErrorsLogLevel);

        // A record must have the same key as its local copy, and the cache must wait at its start until the watch has begun.
        options.DistributedCacheKeyModifierMode = CacheKeyModifierMode.None;
        options.WaitForInitialBackplaneSubscribe = true;
        var records = new FlotillaCache(database, backplane.Entries, services.GetRequiredService<TimeProvider>(), logger);
        fusion
            .WithSerializer(Serializer)
            .WithMemoryCache(backplane.Copies)
            .WithDistributedCache(new SharedEntries(records, backplane, outage))
            .WithBackplane(backplane)
            .WithPostSetup((_, cache) => backplane.Tags = new FusionTags(cache, options));
        return backplane;

        void OutdateFills(string key)
        {
            if (key.StartsWith(options.CacheKeyPrefix ?? "", StringComparison.Ordinal))
            {
                _ = Fills.OutdateAsync(key[(options.CacheKeyPrefix?.Length ?? 0)..]);
            }
        }

        static LogLevel Quiet(LogLevel level) => level == LogLevel.Warning ? LogLevel.Debug : level;

        // Finds a component as FusionCache does: from the services (by key, if there is one), or else from a factory or a given instance.
        T? Resolve<T>(bool isRegistered, object? key, Func<IServiceProvider, T>? factory, T? given)
            where T : class
        {
            if (!isRegistered)
            {
                return factory?.Invoke(services) ?? given;
            }

            return key is null ? services.GetService<T>() : services.GetKeyedService<T>(key);
        }
    }
}
