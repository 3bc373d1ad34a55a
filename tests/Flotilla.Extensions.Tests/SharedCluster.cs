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

    public FlotillaDatabase Database => Cluster.Database;

    public static string NewPrefix() => $"{Guid.NewGuid():N}/";

    /// <summary>The services of an application, with a connection of its own.</summary>
    public static ServiceProvider App(string connection, Action<FlotillaBuilder> uses)
    {
        var services = new ServiceCollection();
        uses(services.AddFlotilla(connection));
        return services.BuildServiceProvider(validateScopes: true);
    }

    public ServiceProvider App(Action<FlotillaBuilder> uses) => App(Cluster.ConnectionString, uses);

    public async ValueTask InitializeAsync() => Cluster = await FlotillaCluster.StartAsync(nodes: 1);

    public ValueTask DisposeAsync() => Cluster.DisposeAsync();
}
