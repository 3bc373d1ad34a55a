using System.Text.Json;
using Flotilla.Client;
using Flotilla.Extensions.Caching;
using Flotilla.Extensions.Caching.Hybrid;
using Flotilla.Extensions.Locks;
using Flotilla.Extensions.Queues;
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
/// Configures the features for which an application uses Flotilla, such as caches and locks. Each feature stores its records under its own
/// key prefix. To keep the records of several applications apart, call <see cref="WithPrefix"/>.
/// </summary>
public sealed class FlotillaBuilder
{
    private readonly Registration _registration;

    internal FlotillaBuilder(IServiceCollection services, Registration registration) =>
        (Services, _registration) = (services, registration);

    /// <summary>Gets the service collection of the application.</summary>
    public IServiceCollection Services { get; }

    /// <summary>Gets the application's key prefix, as set by <see cref="WithPrefix"/>. The default is an empty string.</summary>
    public string Prefix => _registration.Prefix;

    /// <summary>
    /// Sets a key prefix for the application, such as <c>shop/</c>. It is placed before the prefix of every feature, including Orleans and
    /// features that were added earlier. It does not apply to keys that you pass to <see cref="IFlotillaDatabase"/> yourself. If the prefix
    /// ends with a letter or digit, a slash is appended.
    /// </summary>
    /// <remarks>
    /// Throws <c>ArgumentException</c> if the prefix contains <c>{</c>. Throws <c>InvalidOperationException</c> if a different prefix is
    /// already set, or if <c>WithConfiguration</c> has already been called.
    /// </remarks>
    public FlotillaBuilder WithPrefix(string prefix)
    {
        ArgumentNullException.ThrowIfNull(prefix);
        if (prefix.Contains('{', StringComparison.Ordinal))
        {
            throw new ArgumentException("A brace in the prefix would replace the hash tags of locks and pages.", nameof(prefix));
        }

        prefix = FlotillaServices.AsFolder(prefix);
        var registration = RegistrationBeforeSettings(nameof(WithPrefix));
        if (Prefix is not "" && Prefix != prefix)
        {
            throw new InvalidOperationException($"The application has the prefix {Prefix} already.");
        }

        registration.Prefix = prefix;
        return this;
    }

    /// <summary>
    /// Authenticates with a token from a callback, so that the token can be rotated while the application runs. Call this method before
    /// <c>WithConfiguration</c>.
    /// </summary>
    /// <inheritdoc cref="Contracts.Security.Credentials.WithToken(Func{string})" path="/param"/>
    public FlotillaBuilder WithToken(Func<string> token)
    {
        ArgumentNullException.ThrowIfNull(token);
        RegistrationBeforeSettings(nameof(WithToken)).Token = token;
        return this;
    }

    /// <summary>
    /// Adds the records under <c>prefix</c> as configuration settings that reload when they change, using the application's connection,
    /// token and prefix. If the settings cannot be read, the application fails to start, unless <c>optional</c> is true.
    /// </summary>
    /// <remarks>
    /// This method requires <c>builder.AddFlotilla()</c>, not <c>services.AddFlotilla()</c>. It reads the settings immediately, and again
    /// when the host is built if the connection string has changed since. See also
    /// <see cref="FlotillaServices.AddFlotilla(IConfigurationBuilder, string, string, bool)"/>.
    /// </remarks>
    public FlotillaBuilder WithConfiguration(string prefix = "config/", bool optional = false)
    {
        var configuration = _registration.Configuration
            ?? throw new InvalidOperationException("WithConfiguration needs builder.AddFlotilla(), and not services.AddFlotilla().");
        HostSettings.Add(configuration, _registration, Prefix + prefix, optional);
        _registration.HasReadSettings = true;
        return this;
    }

    /// <summary>
    /// Registers an <see cref="IDistributedCache"/> and <see cref="IBufferDistributedCache"/> that stores its entries under <c>prefix</c>.
    /// ASP.NET Core sessions use this cache too.
    /// </summary>
    public FlotillaBuilder WithDistributedCache(string prefix = "cache/")
    {
        Services.AddSingleton<IBufferDistributedCache>(provider => NewCache(provider, Prefix + prefix));
        Services.AddSingleton<IDistributedCache>(static provider => provider.GetRequiredService<IBufferDistributedCache>());
        return UsesPrefix(prefix).NeedsOrder("sliding expiry");
    }

    /// <summary>
    /// Registers <c>HybridCache</c> and <see cref="IFusionCache"/>, with Flotilla as the distributed cache and an in-memory cache in each
    /// process. When an entry changes, every process invalidates its in-memory copy.
    /// </summary>
    /// <param name="configure">Configures FusionCache, for example its default duration or serializer; null for the defaults.</param>
    /// <param name="prefix">The key prefix of the cache's records.</param>
    public FlotillaBuilder WithHybridCache(Action<IFusionCacheBuilder>? configure = null, string prefix = "hybrid/")
    {
        var fusion = Services.AddFusionCache().WithSerializer(new DefaultSerializer());
        fusion.WithOptions(options =>
        {
            // 30 seconds is FusionCache's default duration. Mark it as not chosen, so that the default of HybridCache applies instead.
            if (fusion.Options is null && options.DefaultEntryOptions.Duration == TimeSpan.FromSeconds(30))
            {
                options.DefaultEntryOptions.Duration = FlotillaHybridCache.NoDuration;
            }
        });
        configure?.Invoke(fusion);
        var setup = SetUp(fusion, prefix, isHybrid: true);
        Services.AddSingleton<HybridCache>(provider => new FlotillaHybridCache(
            provider.GetRequiredService<IFusionCache>(),
            setup,
            HybridSettings.Of(provider),
            new CacheMetrics(Prefix + prefix),
            Logger<HybridCache>(provider)));
        return this;
    }

    /// <summary>
    /// Makes Flotilla the distributed cache and the backplane of a FusionCache that you have registered, such as a named cache.
    /// </summary>
    /// <param name="fusion">The builder of the cache. It must have a serializer, and no other distributed cache or backplane.</param>
    /// <param name="prefix">The key prefix of the cache's records. Use a different prefix for each cache.</param>
    public FlotillaBuilder WithFusionCache(IFusionCacheBuilder fusion, string prefix)
    {
        ArgumentNullException.ThrowIfNull(fusion);
        SetUp(fusion, prefix, isHybrid: false);
        return this;
    }

    /// <summary>
    /// Registers <see cref="FlotillaLocks"/>, both as itself and as the lock, semaphore and reader-writer lock providers of the
    /// DistributedLock library. If <c>options</c> is null, the default options apply.
    /// </summary>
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
        return UsesPrefix(options.Prefix).NeedsOrder("locks");

        static FlotillaLocks Locks(IServiceProvider provider) => provider.GetRequiredService<FlotillaLocks>();
    }

    /// <summary>
    /// Registers a <see cref="JobQueue{T}"/> with the application's prefix, so that your services can enqueue jobs. If several queues have
    /// the same type of job, select one with <c>[FromKeyedServices(name)]</c>. To run the jobs in this process, call <c>WithWorker</c>.
    /// </summary>
    /// <typeparam name="T">The type of the jobs' payloads.</typeparam>
    /// <param name="name">The queue's name: 1 to 100 ASCII letters, digits, hyphens, underscores and dots.</param>
    /// <param name="json">The serializer options for the payloads; null for the defaults of <see cref="Client.FlotillaJson"/>.</param>
    public FlotillaBuilder WithQueue<T>(string name, JsonSerializerOptions? json = null)
    {
        QueueServices.AddQueue<T>(_registration, name, json);
        return NeedsOrder("job queues");
    }

    /// <summary>
    /// Runs the jobs of a queue in this process, as a hosted service. Also registers the queue, as <see cref="WithQueue"/> does.
    /// </summary>
    /// <typeparam name="T">The type of the jobs' payloads.</typeparam>
    /// <typeparam name="THandler">The handler. It is registered as a scoped service, unless you have registered it yourself.</typeparam>
    /// <param name="name">The queue's name: 1 to 100 ASCII letters, digits, hyphens, underscores and dots.</param>
    /// <param name="concurrency">The maximum number of the queue's jobs that this process runs at the same time.</param>
    public FlotillaBuilder WithWorker<T, THandler>(string name, int concurrency = JobWorkerOptions.DefaultConcurrency)
        where THandler : class, IJobHandler<T> => WithWorker<T, THandler>(name, new JobWorkerOptions { Concurrency = concurrency });

    /// <summary>
    /// Runs the jobs of a queue in this process, with options for retries, leases and shutdown. Also registers the queue, as
    /// <see cref="WithQueue"/> does.
    /// </summary>
    public FlotillaBuilder WithWorker<T, THandler>(string name, JobWorkerOptions options)
        where THandler : class, IJobHandler<T>
    {
        ArgumentNullException.ThrowIfNull(options);
        WithQueue<T>(name);
        QueueServices.AddWorker<T, THandler>(_registration, name, options);
        return UsesPrefix($"queue/{{{name}}}/");
    }

    /// <summary>
    /// Stores the ASP.NET Core Data Protection keys under <c>prefix</c>, so that each instance of the application can read the cookies of
    /// the others. The keys are stored unencrypted unless you configure encryption, for example with <c>ProtectKeysWithCertificate</c>.
    /// </summary>
    public FlotillaBuilder WithDataProtection(string prefix = "data-protection/")
    {
        Services.AddDataProtection();
        Services.AddOptions<KeyManagementOptions>().Configure<IFlotillaDatabase>(
            (options, database) => options.XmlRepository = new FlotillaKeyRepository(database, Prefix + prefix));
        return UsesPrefix(prefix);
    }

    /// <summary>
    /// Stores the ASP.NET Core output cache under <c>prefix</c>, so that all instances of the application share it. You still need to call
    /// <c>UseOutputCache</c>.
    /// </summary>
    public FlotillaBuilder WithOutputCache(string prefix = "output/")
    {
        Services.AddOutputCache();
        Services.Replace(ServiceDescriptor.Singleton<IOutputCacheStore>(
            provider => new FlotillaOutputCache(Database(provider), Prefix + prefix, Logger<FlotillaOutputCache>(provider))));
        return UsesPrefix(prefix).NeedsOrder("the output cache");
    }

    /// <summary>
    /// Declares that the application uses conditional writes, increments, atomic batches or watches, which need ordered writes. The health
    /// check then fails if any shard is in <c>quorum</c> or <c>async</c> mode.
    /// </summary>
    /// <param name="use">The name of the feature that needs ordered writes, for the message of the health check.</param>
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
        fusion.WithOptions((provider, options) =>
        {
            var backplane = setup.Apply(provider, options, Prefix + prefix);
            _registration.Watches.Enqueue(backplane.Watch);
            _registration.Flushes.Enqueue(backplane.Outage.FlushAsync);
        });
        Services.ConfigureOpenTelemetryMeterProvider(static metrics => metrics.AddMeter(FusionCacheDiagnostics.MeterName));
        UsesPrefix(prefix).NeedsOrder("the hybrid cache");
        return setup;
    }

    // The token and the prefix may not change once WithConfiguration has read settings with them.
    private Registration RegistrationBeforeSettings(string method) =>
        _registration.HasReadSettings ? throw new InvalidOperationException($"Call {method} before WithConfiguration.") : _registration;

    // Records the prefix of a feature, so that the health check tests whether the application may read it.
    private FlotillaBuilder UsesPrefix(string prefix)
    {
        _registration.Prefixes.Enqueue(prefix);
        return this;
    }
}
