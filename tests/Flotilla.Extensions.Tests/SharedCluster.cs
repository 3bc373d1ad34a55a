using Flotilla.Client;
using Flotilla.Extensions.Tests;
using Flotilla.Local;
using Microsoft.Extensions.DependencyInjection;

[assembly: AssemblyFixture(typeof(SharedCluster))]

namespace Flotilla.Extensions.Tests;

/// <summary>One node for the tests that harm none. Each test has keys of its own.</summary>
public sealed class SharedCluster : IAsyncLifetime
{
    public FlotillaCluster Cluster { get; private set; } = null!;

    public FlotillaDatabase Database { get; private set; } = null!;

    public int RedisPort { get; } = TestPorts.Next();

    public static string NewPrefix() => $"{Guid.NewGuid():N}/";

    /// <summary>A connection that waits for a real node however long it takes, unless the test gives it another clock.</summary>
    public static FlotillaDatabase Connect(string connection, TimeProvider? time = null) =>
        FlotillaDatabase.Connect($"timeout=5m,{connection}", time ?? new ManualClock(Pauses.Slept));

    /// <summary>The services of an application, with a connection of its own.</summary>
    public ServiceProvider App(Action<FlotillaBuilder> uses, string? connection = null, TimeProvider? time = null)
    {
        var services = new ServiceCollection();
        uses(AddTo(services, connection, time));
        return services.BuildServiceProvider(validateScopes: true);
    }

    public FlotillaBuilder AddTo(IServiceCollection services, string? connection = null, TimeProvider? time = null) =>
        services.AddSingleton(_ => Connect(connection ?? Cluster.ConnectionString, time)).AddFlotilla();

    /// <summary>Waits for a condition on the records with a prefix. A watch tells when to read them again.</summary>
    public async Task UntilAsync(string prefix, Func<List<FlotillaRecord>, bool> condition, string what)
    {
        using var limit = new CancellationTokenSource(TimeSpan.FromSeconds(90));

        // The first heartbeat comes as soon as the watch has begun.
        await foreach (var _ in Database.WatchAsync(prefix, new FlotillaWatchOptions { Heartbeat = TimeSpan.FromSeconds(5) }))
        {
            if (condition(await Database.ScanAsync(prefix).ToListAsync()))
            {
                return;
            }

            Assert.False(limit.IsCancellationRequested, $"not within 90 s: {what}");
        }
    }

    public async ValueTask InitializeAsync()
    {
        Cluster = await FlotillaCluster.StartAsync(nodes: 1, ["--resp", $"127.0.0.1:{RedisPort}"]);
        Database = Connect(Cluster.ConnectionString);
    }

    public ValueTask DisposeAsync()
    {
        Database.Dispose();
        return Cluster.DisposeAsync();
    }
}
