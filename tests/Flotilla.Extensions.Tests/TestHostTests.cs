using Flotilla.Client;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Mvc.Testing;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Hosting;

namespace Flotilla.Extensions.Tests;

/// <summary><c>WithConfiguration</c> in a host whose connection string is set after that call.</summary>
public sealed class TestHostTests(SharedCluster shared)
{
    private const string Connection = "ConnectionStrings:flotilla";

    private readonly string _own = SharedCluster.NewPrefix();

    [Theory, Slow, InlineData(false), InlineData(true)]
    public async Task WebApplicationFactory_gives_the_connection_string(bool replacesAnother)
    {
        await shared.Database.PutAsync(_own + "Title", "Books");
        await using var factory = new WebApplicationFactory<Apps.App>();
        await using var configured = factory.WithWebHostBuilder(host =>
        {
            host.UseContentRoot(AppContext.BaseDirectory).UseSetting("prefix", _own);
            _ = replacesAnother ? host.UseSetting(Connection, $"127.0.0.1:{TestPorts.Next()},timeout=100ms") : host;
            host.ConfigureAppConfiguration((_, settings) =>
                settings.AddInMemoryCollection([new(Connection, $"{shared.Cluster.ConnectionString},timeout=5m")]));
        });
        using var http = configured.CreateClient();
        Assert.Equal("Books", await http.GetStringAsync("/"));
    }

    [Fact]
    public async Task A_later_connection_string_replaces_the_one_that_was_read_from()
    {
        await shared.Database.PutAsync(_own + "Title", "first");
        using var balancer = new Balancer(shared.Cluster.Nodes[0].Address);
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Configuration.AddInMemoryCollection([new(Connection, $"{balancer.Address},directRouting=false,timeout=5m")]);
        builder.AddFlotilla().WithConfiguration(_own);
        Assert.Equal("first", builder.Configuration["Title"]);

        balancer.Stop();
        await shared.Database.PutAsync(_own + "Title", "second");
        builder.Configuration.AddInMemoryCollection([new(Connection, $"{shared.Cluster.ConnectionString},timeout=5m")]);
        using var host = builder.Build();
        Assert.Equal("second", builder.Configuration["Title"]);
    }

    [Fact]
    public void Outside_a_test_host_an_unreachable_cluster_fails_at_once_and_a_missing_one_at_the_build()
    {
        var unreachable = Host.CreateEmptyApplicationBuilder(settings: null).AddFlotilla($"127.0.0.1:{TestPorts.Next()},timeout=100ms");
        Assert.Throws<FlotillaException>(() => unreachable.WithConfiguration());

        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.AddFlotilla().WithConfiguration();
        Assert.Contains(Connection, Assert.Throws<InvalidOperationException>(builder.Build).Message, StringComparison.Ordinal);
    }
}
