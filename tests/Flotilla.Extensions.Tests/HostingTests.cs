using System.Collections.Concurrent;
using Flotilla.Client;
using Flotilla.Local;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Primitives;

namespace Flotilla.Extensions.Tests;

/// <summary>The start of an application, its settings, and its health.</summary>
public sealed class HostingTests(SharedCluster shared)
{
    private readonly string _own = SharedCluster.NewPrefix();

    [Theory]
    [InlineData(null, "ConnectionStrings:flotilla")]
    [InlineData("kv1", "HOST:PORT")]
    public async Task A_missing_or_wrong_connection_string_ends_the_start(string? text, string problem)
    {
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Configuration.AddInMemoryCollection([new("ConnectionStrings:flotilla", text)]);
        builder.AddFlotilla();
        using var host = builder.Build();
        Assert.Contains(problem, (await Assert.ThrowsAnyAsync<Exception>(() => host.StartAsync())).Message, StringComparison.Ordinal);
        Assert.Throws<InvalidOperationException>(() => new ServiceCollection().AddFlotilla("a").Services.AddFlotilla("b"));
        new ServiceCollection().AddFlotilla("a").Services.AddFlotilla();
    }

    [Fact]
    public async Task Settings_follow_their_records_also_after_the_application_has_refused_some()
    {
        await shared.Database.PutAsync(_own + "Shop/Title", "first");
        using var settings = new ConfigurationManager();
        settings.AddInMemoryCollection([new("Shop:Title", "default"), new("ConnectionStrings:kv", shared.Cluster.ConnectionString)]);
        settings.AddFlotilla("kv", _own);
        Assert.Equal("first", settings["shop:title"]);
        var seen = new ConcurrentQueue<string?>();
        using var following = ChangeToken.OnChange(((IConfiguration)settings).GetReloadToken, () =>
        {
            seen.Enqueue(settings["Shop:Title"]);
            Assert.NotEqual("refused", settings["Shop:Title"]);
        });

        await shared.Database.PutAsync(_own + "Shop/Title", "refused");
        await Eventually.IsTrueAsync(() => !seen.IsEmpty, "the first reload");
        await shared.Database.DeleteAsync(_own + "Shop/Title");
        await Eventually.IsTrueAsync(() => seen.Count == 2, "the second reload");
        Assert.Equal(["refused", "default"], seen);
    }

    [Fact]
    public async Task Settings_stay_while_the_cluster_is_down_and_optional_ones_come_later()
    {
        await using var cluster = await FlotillaCluster.StartAsync(nodes: 1);
        var connection = $"{cluster.ConnectionString},timeout=2s";
        await cluster.Database.PutAsync("config/a", "1");
        using ConfigurationManager early = new(), late = new();
        early.AddFlotilla(connection, optional: true);
        await Eventually.IsTrueAsync(() => early["a"] == "1", "the first value");
        await cluster.KillAsync(cluster.Nodes[0]);

        Assert.Throws<FlotillaException>(() => new ConfigurationBuilder().AddFlotilla(connection).Build());
        late.AddFlotilla(connection, optional: true);
        Assert.Equal(("1", null), (early["a"], late["a"]));
        await cluster.RestartAsync(cluster.Nodes[0]);
        await Eventually.IsTrueAsync(() => late["a"] == "1", "the late application has the value");
        await cluster.Database.PutAsync("config/a", "2");
        await Eventually.IsTrueAsync(() => early["a"] == "2" && late["a"] == "2", "both have the new value");
    }

    [Fact]
    public async Task The_health_check_names_a_shard_in_the_wrong_mode_and_a_dead_node()
    {
        await using var cluster = await FlotillaCluster.StartAsync();
        await using var locking = SharedCluster.App(cluster.ConnectionString, static flotilla => flotilla.WithLocks());
        await using var plain = SharedCluster.App(cluster.ConnectionString, static _ => { });
        await SaysAsync(locking, HealthStatus.Healthy, "3 nodes, 3 shards");
        await cluster.Database.Client.SetModeAsync("quorum", 2, force: false, TimeSpan.FromSeconds(1));
        await SaysAsync(locking, HealthStatus.Unhealthy, "shard 2 is in mode quorum. Mode raft, sync or chain is needed for locks");
        await SaysAsync(plain, HealthStatus.Healthy, "3 nodes");
        await cluster.KillAsync(cluster.Nodes[2]);
        await SaysAsync(plain, HealthStatus.Degraded, "node n3 does not answer");
        await cluster.KillAsync(cluster.Nodes[1]);
        await SaysAsync(plain, HealthStatus.Unhealthy, "has no leader");
        await cluster.KillAsync(cluster.Nodes[0]);
        await SaysAsync(plain, HealthStatus.Unhealthy, "unreachable");
    }

    [Fact]
    public async Task The_health_check_reads_under_each_prefix_and_tells_of_a_watch_that_is_refused()
    {
        await using var unreadable = shared.App(static flotilla => flotilla.WithDistributedCache(new string('k', 17_000)));
        await SaysAsync(unreadable, HealthStatus.Unhealthy, "too_large");

        await using var app = shared.App(static _ => { });
        var prefix = new string('k', 17_000);
        using var refused = new EndlessWatch(shared.Database, prefix, static _ => { }, () => { }, () => NullLogger.Instance);
        app.GetRequiredService<HealthTargets>().Watches.Enqueue(refused);
        refused.Start();
        await SaysAsync(app, HealthStatus.Degraded, "do not arrive (bad_request)");
    }

    [Fact]
    public async Task A_test_cluster_that_can_not_start_says_why()
    {
        var failure = await Assert.ThrowsAsync<InvalidOperationException>(() => FlotillaCluster.StartAsync(1, ["--shards", "many"]));
        Assert.Contains("many", failure.Message, StringComparison.Ordinal);
    }

    private static Task SaysAsync(ServiceProvider app, HealthStatus status, string words) => Eventually.IsTrueAsync(
        async () => (await app.GetRequiredService<HealthCheckService>().CheckHealthAsync()).Entries["flotilla"] is var entry
            && entry.Status == status && entry.Description?.Contains(words, StringComparison.Ordinal) == true,
        $"{status}: {words}");
}
