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
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Logging;
using OpenTelemetry.Metrics;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions;

/// <summary>
/// Chooses what an application uses Flotilla for. Each use keeps its records under a prefix. Applications that must not share them
/// call <see cref="WithPrefix"/>.
/// </summary>
public sealed class FlotillaBuilder
{
    private readonly Registration _registration;

    internal FlotillaBuilder(IServiceCollection services, Registration registration) =>
        (Services, _registration) = (services, registration);

    /// <summary>The application's services.</summary>
    public IServiceCollection Services { get; }

    /// <summary>What <see cref="WithPrefix"/> has set; empty by default.</summary>
    public string Prefix => _registration.Prefix;

    /// <summary>
    /// Puts a prefix such as <c>shop/</c> before those of all uses, also of Orleans and of uses that were added earlier. Keys that the
    /// application gives to <see cref="IFlotillaDatabase"/> stay as they are. After a last letter or digit, a slash is added.
    /// </summary>
    public FlotillaBuilder WithPrefix(string prefix)
    {
        ArgumentNullException.ThrowIfNull(prefix);
        prefix = prefix.Contains('{', StringComparison.Ordinal)
            ? throw new ArgumentException("A brace in the prefix would replace the hash tags of locks and pages.", nameof(prefix))
            : FlotillaServices.AsFolder(prefix);
        Unread(nameof(WithPrefix)).Prefix = Prefix is "" || Prefix == prefix
            ? prefix
            : throw new InvalidOperationException($"The application has the prefix {Prefix} already.");
        return this;
    }

    /// <summary>Signs in with a token that may change.</summary>
    /// <inheritdoc cref="Contracts.Security.Credentials.WithToken(Func{string})" path="/param"/>
    public FlotillaBuilder WithToken(Func<string> token)
    {
        ArgumentNullException.ThrowIfNull(token);
        Unread(nameof(WithToken)).Token = token;
        return this;
    }

    /// <summary>
    /// Adds live settings as <see cref="FlotillaServices.AddFlotilla(IConfigurationBuilder, string, string, bool)"/> does, with the
    /// application's connection, token and prefix. It reads them now, and again when the host is built if a later setting has changed the
    /// connection string.
    /// </summary>
    public FlotillaBuilder WithConfiguration(string prefix = "config/", bool optional = false)
    {
        var configuration = _registration.Configuration
            ?? throw new InvalidOperationException("WithConfiguration needs builder.AddFlotilla(), and not services.AddFlotilla().");
        HostSettings.Add(configuration, _registration, Prefix + prefix, optional);
        _registration.HasReadSettings = true;
        return this;
    }

    /// <summary>Adds <see cref="IDistributedCache"/> and <see cref="IBufferDistributedCache"/>, which sessions use too.</summary>
    public FlotillaBuilder WithDistributedCache(string prefix = "cache/")
    {
        Services.AddSingleton<IBufferDistributedCache>(provider => NewCache(provider, Prefix + prefix));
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
            provider.GetRequiredService<IFusionCache>(),
            setup.Serializer!,
            HybridSettings.Of(provider),
            new CacheMetrics(Prefix + prefix),
            Logger<HybridCache>(provider)));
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
        options ??= new FlotillaLockOptions();
        Services.AddSingleton(provider =>
        {
            var prefixed = options with { Prefix = Prefix + options.Prefix };
            var locks = new FlotillaLocks(Database(provider), prefixed, Logger<FlotillaLocks>(provider)) { ReleasesOnDispose = true };
            _registration.Watches.Enqueue(locks.Watch);
            return locks;
        });
        Services.AddSingleton<IDistributedLockProvider>(Locks);
        Services.AddSingleton<IDistributedSemaphoreProvider>(Locks);
        Services.AddSingleton<IDistributedReaderWriterLockProvider>(Locks);
        return Keeps(options.Prefix).NeedsOrder("locks");

        static FlotillaLocks Locks(IServiceProvider provider) => provider.GetRequiredService<FlotillaLocks>();
    }

    /// <summary>
    /// Keeps the keys of ASP.NET's data protection, so that each process can read the cookies of the others. The keys are not encrypted
    /// unless the application says how, for example by <c>ProtectKeysWithCertificate</c>.
    /// </summary>
    public FlotillaBuilder WithDataProtection(string prefix = "data-protection/")
    {
        Services.AddDataProtection();
        Services.AddOptions<KeyManagementOptions>().Configure<IFlotillaDatabase>(
            (options, database) => options.XmlRepository = new FlotillaKeyRepository(database, Prefix + prefix));
        return Keeps(prefix);
    }

    /// <summary>Makes ASP.NET's output cache a shared one. The application still calls <c>UseOutputCache</c>.</summary>
    public FlotillaBuilder WithOutputCache(string prefix = "output/")
    {
        Services.AddOutputCache();
        Services.Replace(ServiceDescriptor.Singleton<IOutputCacheStore>(
            provider => new FlotillaOutputCache(Database(provider), Prefix + prefix, Logger<FlotillaOutputCache>(provider))));
        return Keeps(prefix).NeedsOrder("the output cache");
    }

    /// <summary>
    /// Declares that the application uses conditions, increments, atomic batches or watches. The health check then fails if a shard is
    /// in mode quorum or async.
    /// </summary>
    /// <param name="use">What needs them, as the health check names it.</param>
    public FlotillaBuilder NeedsOrder(string use)
    {
        _registration.Ordered.Enqueue(use);
        return this;
    }

    internal FlotillaBuilder Beside(IConfigurationManager configuration)
    {
        _registration.Configuration = configuration;
        return this;
    }

    private static IFlotillaDatabase Database(IServiceProvider provider) => provider.GetRequiredService<IFlotillaDatabase>();

    private static ILogger<T> Logger<T>(IServiceProvider provider) => provider.GetRequiredService<ILogger<T>>();

    private static FlotillaCache NewCache(IServiceProvider provider, string prefix) =>
        new(Database(provider), prefix, provider.GetRequiredService<TimeProvider>(), Logger<FlotillaCache>(provider))
        {
            Metrics = new CacheMetrics(prefix),
        };

    private FusionSetup SetUp(IFusionCacheBuilder fusion, string prefix, bool isHybrid)
    {
        var setup = new FusionSetup(fusion, isHybrid);
        fusion.WithOptions((provider, options) => _registration.Watches.Enqueue(setup.Apply(provider, options, Prefix + prefix)));
        Services.ConfigureOpenTelemetryMeterProvider(static metrics => metrics.AddMeter(FusionCacheDiagnostics.MeterName));
        Keeps(prefix).NeedsOrder("the hybrid cache");
        return setup;
    }

    private Registration Unread(string method) =>
        _registration.HasReadSettings ? throw new InvalidOperationException($"Call {method} before WithConfiguration.") : _registration;

    private FlotillaBuilder Keeps(string prefix)
    {
        _registration.Prefixes.Enqueue(prefix);
        return this;
    }
}
