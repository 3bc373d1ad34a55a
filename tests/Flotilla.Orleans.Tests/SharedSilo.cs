using Flotilla.Local;
using Flotilla.Orleans.Tests;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Configuration;

[assembly: AssemblyFixture(typeof(SharedSilo))]

namespace Flotilla.Orleans.Tests;

/// <summary>One node for the tests of the providers.</summary>
public sealed class SharedSilo : IAsyncLifetime
{
    private FlotillaCluster _cluster = null!;

    /// <summary>The services of a silo that does not run, with records of its own. Its configuration chooses Flotilla.</summary>
    public IHost NewSilo()
    {
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Configuration.AddInMemoryCollection([new("ConnectionStrings:kv", $"{_cluster.ConnectionString},timeout=5m")]);
        foreach (var section in new[] { "Clustering", "GrainStorage:Default", "Reminders" })
        {
            builder.Configuration[$"Orleans:{section}:ProviderType"] = "Flotilla";
            builder.Configuration[$"Orleans:{section}:ServiceKey"] = "kv";
        }

        builder.UseOrleans(static silo => silo.AddFlotillaGrainStorage("other"));
        builder.Services.Configure<ClusterOptions>(static ids => (ids.ServiceId, ids.ClusterId) = ($"{Guid.NewGuid()}", "own"));
        return builder.Build();
    }

    public async ValueTask InitializeAsync() => _cluster = await FlotillaCluster.StartAsync(nodes: 1);

    public ValueTask DisposeAsync() => _cluster.DisposeAsync();
}
