using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Extensions.Locks;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace Flotilla.Extensions.Tests.Stress;

/// <summary>An application with all uses of Flotilla, behind a proxy of its own.</summary>
internal sealed class StressedApp : IDisposable
{
    public const int MaxConnections = 16;

    private readonly IHost _host;

    public StressedApp(HostPort node, string prefix, StressClock clock, int seed)
    {
        Proxy = new FaultyProxy(node, seed);

        // With direct routing the client would learn the node's own address, and pass the proxy by.
        var connection = $"{Proxy.Address},directRouting=false,timeout=2s,maxConnections={MaxConnections},autoBatch={seed % 2 == 0}";
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Logging.AddProvider(Log);
        ((IConfigurationBuilder)builder.Configuration)
            .Add(new FlotillaConfigurationProvider.Source(() => connection, prefix + "{config}/", IsOptional: true, clock));
        builder.Services.Configure<Shop>(builder.Configuration.GetSection("Shop"));
        builder.Services.AddSingleton(_ => FlotillaDatabase.Connect(connection, clock));
        builder.AddFlotilla().WithPrefix(prefix).WithHybridCache().WithDistributedCache()
            .WithLocks(new FlotillaLockOptions { Lease = TimeSpan.FromSeconds(2) });
        _host = builder.Build();
    }

    public FaultyProxy Proxy { get; }

    public LogLines Log { get; } = new();

    public FlotillaDatabase Database => _host.Services.GetRequiredService<FlotillaDatabase>();

    public FlotillaLocks Locks => _host.Services.GetRequiredService<FlotillaLocks>();

    public HybridCache Hybrid => _host.Services.GetRequiredService<HybridCache>();

    public IDistributedCache Sessions => _host.Services.GetRequiredService<IDistributedCache>();

    public int MaxItems => _host.Services.GetRequiredService<IOptionsMonitor<Shop>>().CurrentValue.MaxItems;

    public async Task StartAsync()
    {
        await _host.StartAsync();
        _ = Hybrid; // Creating the cache blocks until its watch has begun.
    }

    public void Dispose()
    {
        _host.Dispose();
        Proxy.Dispose();
        Log.Dispose();
    }

    private sealed class Shop
    {
        public int MaxItems { get; set; }
    }
}
