using System.Collections.Immutable;
using Flotilla.Client;
using Flotilla.Extensions.Caching;
using Flotilla.Extensions.Locks;
using Medallion.Threading;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Distributed;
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
    private readonly Uses _uses;

    internal FlotillaBuilder(IServiceCollection services, Uses uses) => (Services, _uses) = (services, uses);

    /// <summary>The application's services.</summary>
    public IServiceCollection Services { get; }

    /// <summary>Adds <see cref="IDistributedCache"/> and <see cref="IBufferDistributedCache"/>, which sessions use too.</summary>
    public FlotillaBuilder WithDistributedCache(string prefix = "cache/")
    {
        Services.AddSingleton<IBufferDistributedCache>(provider => NewCache(provider, prefix));
        Services.AddSingleton<IDistributedCache>(static provider => provider.GetRequiredService<IBufferDistributedCache>());
        return NeedsOrder("sliding expiry");
    }

    /// <summary>
    /// Adds <c>HybridCache</c> and <see cref="IFusionCache"/>: a shared cache with local copies. Each process drops its copy when the
    /// record changes.
    /// </summary>
    /// <param name="configure">Sets FusionCache's options, such as the default duration or another serializer.</param>
    /// <param name="prefix">The prefix of the records.</param>
    public FlotillaBuilder WithHybridCache(Action<IFusionCacheBuilder>? configure = null, string prefix = "hybrid/")
    {
        var fusion = Services.AddFusionCache().WithSystemTextJsonSerializer().AsHybridCache();
        configure?.Invoke(fusion);
        return WithFusionCache(fusion, prefix);
    }

    /// <summary>Gives a FusionCache, such as a named one, its memory cache, its shared cache and its backplane.</summary>
    /// <param name="fusion">The cache. It needs a serializer.</param>
    /// <param name="prefix">The prefix of the records, different for each cache.</param>
    public FlotillaBuilder WithFusionCache(IFusionCacheBuilder fusion, string prefix)
    {
        ArgumentNullException.ThrowIfNull(fusion);
        var key = new object();
        FusionCacheOptions? options = null;
        Services.AddKeyedSingleton(key, (provider, _) => new FlotillaBackplane(
            Database(provider), prefix, provider.GetRequiredService<ILogger<FlotillaBackplane>>()));
        FlotillaBackplane Of(IServiceProvider provider) => provider.GetRequiredKeyedService<FlotillaBackplane>(key);
        fusion
            .WithOptions(final => options = FlotillaBackplane.Prepare(final))
            .WithMemoryCache(provider => Of(provider).Copies.Memory)
            .WithDistributedCache(provider => new SharedEntries(NewCache(provider, Of(provider).Entries), Of(provider).Copies))
            .WithBackplane(Of)
            .WithPostSetup((provider, cache) => Of(provider).Clears = new ClearTimes(cache, options!));
        return NeedsOrder("the hybrid cache");
    }

    /// <summary>Adds <see cref="FlotillaLocks"/>, also as the providers of DistributedLock.</summary>
    public FlotillaBuilder WithLocks(FlotillaLockOptions? options = null)
    {
        Services.AddSingleton(provider => new FlotillaLocks(Database(provider), options, provider.GetService<ILogger<FlotillaLocks>>()));
        Services.AddSingleton<IDistributedLockProvider>(Locks);
        Services.AddSingleton<IDistributedSemaphoreProvider>(Locks);
        Services.AddSingleton<IDistributedReaderWriterLockProvider>(Locks);
        return NeedsOrder("locks");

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
        return this;
    }

    /// <summary>Makes ASP.NET's output cache a shared one. The application still calls <c>UseOutputCache</c>.</summary>
    public FlotillaBuilder WithOutputCache(string prefix = "output/")
    {
        Services.AddOutputCache();
        Services.Replace(ServiceDescriptor.Singleton<IOutputCacheStore>(provider => new FlotillaOutputCache(Database(provider), prefix)));
        return NeedsOrder("the output cache");
    }

    /// <summary>
    /// Declares that the application uses conditions, increments, atomic batches or watches. The health check then fails if a shard is
    /// in mode quorum or async.
    /// </summary>
    /// <param name="use">What needs them, as the health check names it.</param>
    public FlotillaBuilder NeedsOrder(string use)
    {
        _uses.NeedOrder(use);
        return this;
    }

    private static IFlotillaDatabase Database(IServiceProvider provider) => provider.GetRequiredService<IFlotillaDatabase>();

    private static FlotillaCache NewCache(IServiceProvider provider, string prefix) => new(
        Database(provider), prefix, provider.GetRequiredService<TimeProvider>(), provider.GetRequiredService<ILogger<FlotillaCache>>());

    /// <summary>What an application uses its connection for.</summary>
    internal sealed class Uses(string connection)
    {
        private ImmutableSortedSet<string> _ordered = ImmutableSortedSet.Create<string>(StringComparer.Ordinal);

        /// <summary>The connection string or its name.</summary>
        public string Connection => connection;

        /// <summary>The uses that need one order of all writes.</summary>
        public IReadOnlyCollection<string> Ordered => _ordered;

        public void NeedOrder(string use) => _ordered = _ordered.Add(use);
    }
}
