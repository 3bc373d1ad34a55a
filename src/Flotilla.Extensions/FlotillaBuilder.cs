using System.Text.Json;
using Flotilla.Client;
using Flotilla.Extensions.Caching;
using Flotilla.Extensions.Caching.Hybrid;
using Flotilla.Extensions.Locks;
using Medallion.Threading;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Logging;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions;

/// <summary>
/// Chooses what an application uses Flotilla for. Each use keeps its records under a prefix. Applications that must not share them
/// need different prefixes.
/// </summary>
public sealed class FlotillaBuilder
{
    private readonly HealthTargets _targets;

    internal FlotillaBuilder(IServiceCollection services, HealthTargets targets) => (Services, _targets) = (services, targets);

    /// <summary>The application's services.</summary>
    public IServiceCollection Services { get; }

    /// <summary>Adds <see cref="IDistributedCache"/> and <see cref="IBufferDistributedCache"/>, which sessions use too.</summary>
    public FlotillaBuilder WithDistributedCache(string prefix = "cache/")
    {
        Services.AddSingleton<IBufferDistributedCache>(provider => NewCache(provider, prefix));
        Services.AddSingleton<IDistributedCache>(static provider => provider.GetRequiredService<IBufferDistributedCache>());
        return Keeps(prefix).NeedsOrder("sliding expiry");
    }

    /// <summary>
    /// Adds <c>HybridCache</c> and <see cref="IFusionCache"/>: a shared cache with local copies. Each process drops its copy when the
    /// record changes.
    /// </summary>
    /// <param name="configure">Sets FusionCache's options, such as the default duration or another serializer.</param>
    /// <param name="prefix">The prefix of the records.</param>
    public FlotillaBuilder WithHybridCache(Action<IFusionCacheBuilder>? configure = null, string prefix = "hybrid/")
    {
        // Without fields, a tuple would come back empty.
        var fusion = Services.AddFusionCache().WithSystemTextJsonSerializer(new JsonSerializerOptions { IncludeFields = true });
        fusion.WithOptions(options =>
        {
            if (fusion.Options is null && options.DefaultEntryOptions.Duration == TimeSpan.FromSeconds(30))
            {
                options.DefaultEntryOptions.Duration = FlotillaHybridCache.NoDuration;
            }
        });
        configure?.Invoke(fusion);
        var setup = SetUp(fusion, prefix, isHybrid: true);
        Services.AddSingleton<HybridCache>(provider => new FlotillaHybridCache(
            provider.GetRequiredService<IFusionCache>(), setup.Serializer!, HybridSettings.Of(provider), Logger<HybridCache>(provider)));
        return this;
    }

    /// <summary>Gives a FusionCache, such as a named one, its shared cache and its backplane.</summary>
    /// <param name="fusion">The cache. It needs a serializer.</param>
    /// <param name="prefix">The prefix of the records, different for each cache.</param>
    public FlotillaBuilder WithFusionCache(IFusionCacheBuilder fusion, string prefix)
    {
        ArgumentNullException.ThrowIfNull(fusion);
        SetUp(fusion, prefix, isHybrid: false);
        return this;
    }

    /// <summary>Adds <see cref="FlotillaLocks"/>, also as the providers of DistributedLock.</summary>
    public FlotillaBuilder WithLocks(FlotillaLockOptions? options = null)
    {
        Services.AddSingleton(provider =>
        {
            var locks = new FlotillaLocks(Database(provider), options, Logger<FlotillaLocks>(provider)) { ReleasesOnDispose = true };
            _targets.Watches.Enqueue(locks.Watch);
            return locks;
        });
        Services.AddSingleton<IDistributedLockProvider>(Locks);
        Services.AddSingleton<IDistributedSemaphoreProvider>(Locks);
        Services.AddSingleton<IDistributedReaderWriterLockProvider>(Locks);
        return Keeps((options ?? new FlotillaLockOptions()).Prefix).NeedsOrder("locks");

        static FlotillaLocks Locks(IServiceProvider provider) => provider.GetRequiredService<FlotillaLocks>();
    }

    /// <summary>
    /// Keeps the keys of ASP.NET's data protection, so that each process can read the cookies of the others. The keys are not encrypted
    /// unless the application says how, for example by <c>ProtectKeysWithCertificate</c>.
    /// </summary>
    public FlotillaBuilder WithDataProtection(string prefix = "data-protection/")
    {
        Services.AddDataProtection();
        Services.AddOptions<KeyManagementOptions>()
            .Configure<IFlotillaDatabase>((options, database) => options.XmlRepository = new FlotillaKeyRepository(database, prefix));
        return Keeps(prefix);
    }

    /// <summary>Makes ASP.NET's output cache a shared one. The application still calls <c>UseOutputCache</c>.</summary>
    public FlotillaBuilder WithOutputCache(string prefix = "output/")
    {
        Services.AddOutputCache();
        Services.Replace(ServiceDescriptor.Singleton<IOutputCacheStore>(provider => new FlotillaOutputCache(Database(provider), prefix)));
        return Keeps(prefix).NeedsOrder("the output cache");
    }

    /// <summary>
    /// Declares that the application uses conditions, increments, atomic batches or watches. The health check then fails if a shard is
    /// in mode quorum or async.
    /// </summary>
    /// <param name="use">What needs them, as the health check names it.</param>
    public FlotillaBuilder NeedsOrder(string use)
    {
        _targets.Ordered.Enqueue(use);
        return this;
    }

    private static IFlotillaDatabase Database(IServiceProvider provider) => provider.GetRequiredService<IFlotillaDatabase>();

    private static ILogger<T> Logger<T>(IServiceProvider provider) => provider.GetRequiredService<ILogger<T>>();

    private static FlotillaCache NewCache(IServiceProvider provider, string prefix) =>
        new(Database(provider), prefix, provider.GetRequiredService<TimeProvider>(), Logger<FlotillaCache>(provider));

    private FusionSetup SetUp(IFusionCacheBuilder fusion, string prefix, bool isHybrid)
    {
        var setup = new FusionSetup(fusion, prefix, isHybrid);
        fusion.WithOptions((provider, options) => _targets.Watches.Enqueue(setup.Apply(provider, options)));
        Keeps(prefix).NeedsOrder("the hybrid cache");
        return setup;
    }

    private FlotillaBuilder Keeps(string prefix)
    {
        _targets.Prefixes.Enqueue(prefix);
        return this;
    }
}
