using Flotilla.Local;
using Flotilla.Orleans.Tests;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Configuration;

[assembly: AssemblyFixture(typeof(SharedSilo))]

namespace Flotilla.Orleans.Tests;

/// <summary>One node for the tests of the providers.</summary>
public sealed class SharedSilo : IAsyncLifetime
{
    private FlotillaCluster _cluster = null!;

    /// <summary>The services of a silo that does not run, with records of its own.</summary>
    public IHost NewSilo()
    {
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.UseOrleans(silo => silo.UseFlotilla($"{_cluster.ConnectionString},timeout=5m").AddFlotillaGrainStorage("other"));
        builder.Services.Configure<ClusterOptions>(static ids => (ids.ServiceId, ids.ClusterId) = ($"{Guid.NewGuid()}", "own"));
        return builder.Build();
    }

    public async ValueTask InitializeAsync() => _cluster = await FlotillaCluster.StartAsync(nodes: 1);

    public ValueTask DisposeAsync() => _cluster.DisposeAsync();
}
