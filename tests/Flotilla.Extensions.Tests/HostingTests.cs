using System.Collections.Concurrent;
using System.Text.Json;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Extensions.Locks;
using Flotilla.Local;
using Flotilla.Testing.Servers;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Options;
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
    public async Task A_token_reaches_the_database_or_ends_the_start()
    {
        await using var app = new ServiceCollection().AddFlotilla(shared.Cluster.ConnectionString)
            .WithToken(static () => "ann.a").Services.BuildServiceProvider();
        Assert.Equal("ann.a", app.GetRequiredService<FlotillaDatabase>().Client.Options.Credentials!.Token);
        await using var own = shared.App(static flotilla => flotilla.WithToken(static () => "ann.a"));
        await Assert.ThrowsAsync<InvalidOperationException>(() => own.GetServices<IHostedService>().First().StartAsync(default));
    }

    [Fact]
    public async Task One_prefix_counts_for_all_uses()
    {
        await shared.Database.PutAsync(_own + "config/Title", "own");
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Services.AddSingleton(_ => SharedCluster.Connect(shared.Cluster.ConnectionString));
        var flotilla = builder.AddFlotilla($"{shared.Cluster.ConnectionString},timeout=5m")
            .WithDistributedCache().WithHybridCache().WithLocks(new() { Lease = TimeSpan.FromHours(1) })
            .WithPrefix(_own.TrimEnd('/')).WithOutputCache().WithDataProtection().WithConfiguration();
        Assert.Equal("own", builder.Configuration["Title"]);
        Assert.Throws<InvalidOperationException>(() => flotilla.WithPrefix("late/"));

        using var host = builder.Build();
        await host.Services.GetRequiredService<IDistributedCache>().SetAsync("a", [1]);
        await host.Services.GetRequiredService<HybridCache>().SetAsync("a", 1);
        await host.Services.GetRequiredService<IOutputCacheStore>().SetAsync("a", [1], null, TimeSpan.FromHours(1), default);
        await using var held = await host.Services.GetRequiredService<FlotillaLocks>().AcquireAsync("a");
        host.Services.GetDataProtector("a").Protect("a");
        Assert.Equal(
            ["cache", "config", "data-protection", "hybrid", "locks", "output"],
            await shared.Database.ScanAsync(_own).Select(static record => record.Key.ToString().Split('/')[1]).Distinct().ToListAsync());
    }

    [Fact]
    public async Task Settings_follow_their_records_also_after_the_application_has_refused_some()
    {
        await shared.Database.PutAsync(_own + "Shop/Title", "first");
        var connection = $"{shared.Cluster.ConnectionString},timeout=5m";
        using var settings = new ConfigurationManager();
        settings.AddInMemoryCollection([new("Shop:Title", "default"), new("ConnectionStrings:kv", connection)]);
        settings.AddFlotilla("kv", _own);
        Assert.Equal("first", settings["shop:title"]);
        var seen = new ConcurrentQueue<string?>();
        var reloads = new Notifier();
        using var following = ChangeToken.OnChange(((IConfiguration)settings).GetReloadToken, () =>
        {
            seen.Enqueue(settings["Shop:Title"]);
            reloads.Notify();
            Assert.NotEqual("refused", settings["Shop:Title"]);
        });

        await shared.Database.PutAsync(_own + "Shop/Title", "refused");
        await reloads.UntilAsync(() => !seen.IsEmpty, "the first reload");
        await shared.Database.DeleteAsync(_own + "Shop/Title");
        await reloads.UntilAsync(() => seen.Count == 2, "the second reload");
        Assert.Equal(["refused", "default"], seen);
    }

    [Theory, InlineData("db/host"), InlineData("Db:Host")]
    public async Task A_prefix_needs_no_last_slash_and_two_records_of_one_setting_are_refused(string twin)
    {
        await shared.Database.PutAsync(_own + "shop/Db/Host", "one");
        await shared.Database.PutAsync(_own + "shop2/Db/Host", "other");
        using var settings = new ConfigurationManager();
        settings.AddFlotilla($"{shared.Cluster.ConnectionString},timeout=5m", _own + "shop");
        await shared.Database.PutAsync($"{_own}shop/{twin}", "two");
        Assert.Contains(twin, Assert.Throws<InvalidDataException>(((IConfigurationRoot)settings).Reload).Message, StringComparison.Ordinal);
        Assert.Equal(new("Db:Host", "one"), Assert.Single(settings.AsEnumerable(), static setting => setting.Value is not null));
    }

    [Fact]
    public async Task Settings_stay_while_the_cluster_is_down_and_optional_ones_come_later()
    {
        using var balancer = new Balancer(shared.Cluster.Nodes[0].Address);
        IConfigurationBuilder Add(IConfigurationBuilder to, bool isOptional) => to.Add(new FlotillaConfigurationProvider.Source(
            () => $"{balancer.Address},directRouting=false", _own, isOptional, new ManualClock(Pauses.Skipped)));
        await shared.Database.PutAsync(_own + "a", "1");
        using ConfigurationManager early = new(), late = new();
        var reloads = new Notifier();
        using var followingEarly = ChangeToken.OnChange(((IConfiguration)early).GetReloadToken, reloads.Notify);
        using var followingLate = ChangeToken.OnChange(((IConfiguration)late).GetReloadToken, reloads.Notify);
        Add(early, isOptional: true);
        await reloads.UntilAsync(() => early["a"] == "1", "the first value");
        balancer.Close();

        Assert.Throws<FlotillaException>(() => Add(new ConfigurationBuilder(), isOptional: false).Build());
        Add(late, isOptional: true);
        Assert.Equal(("1", null), (early["a"], late["a"]));
        balancer.Open();
        await reloads.UntilAsync(() => late["a"] == "1", "the late application has the value");
        await shared.Database.PutAsync(_own + "a", "2");
        await reloads.UntilAsync(() => early["a"] == "2" && late["a"] == "2", "both have the new value");
    }

    [Theory]
    [InlineData("raft", "n1", true, true, HealthStatus.Healthy, "2 nodes, 1 shards")]
    [InlineData("quorum", null, true, true, HealthStatus.Unhealthy, "is in mode quorum. Mode raft, sync or chain is needed for locks")]
    [InlineData("quorum", null, true, false, HealthStatus.Healthy, "2 nodes")]
    [InlineData("raft", "n1", false, false, HealthStatus.Degraded, "node n2 does not answer")]
    [InlineData("raft", null, false, false, HealthStatus.Unhealthy, "shard 1 has no leader; node n2 does not answer")]
    public async Task The_health_check_names_a_shard_in_the_wrong_mode_and_a_dead_node(
        string mode, string? leader, bool isAlive, bool hasLocks, HealthStatus status, string words)
    {
        var config = new ConfigDocument(
            [new("n1", null, null, null, true), new("n2", null, null, null, isAlive)],
            [new ShardDocument(1, "active", mode, leader, 1, ["n1", "n2"], [], [], KeySlot.Count, [[0, KeySlot.Count - 1]], "1.1")]);
        using var node = new ForeignServer(request => request.StartsWith("GET /config", StringComparison.Ordinal)
            ? $"HTTP/1.0 200 OK\r\n\r\n{JsonSerializer.Serialize(config, DocumentsJson.Default.ConfigDocument)}"
            : "HTTP/1.0 200 OK\r\nETag: \"1.0.1.0\"\r\n\r\n");
        await using var app = shared.App(flotilla => _ = hasLocks ? flotilla.WithLocks() : flotilla, $"{node.Address}");
        await SaysAsync(app, status, words);
    }

    [Fact]
    public async Task The_health_check_tells_a_cluster_that_serves_from_one_that_is_down()
    {
        using var balancer = new Balancer(shared.Cluster.Nodes[0].Address);
        await using var app = shared.App(static flotilla => flotilla.WithLocks(), $"{balancer.Address}");
        await SaysAsync(app, HealthStatus.Healthy, "1 nodes");
        balancer.Close();
        await using var isolated = shared.App(static _ => { }, $"{balancer.Address},timeout=1s", new ManualClock(Pauses.Skipped));
        await SaysAsync(isolated, HealthStatus.Unhealthy, "unreachable");
    }

    [Fact]
    public async Task The_health_check_reads_under_each_prefix_and_tells_of_a_watch_that_is_refused()
    {
        await using var unreadable = shared.App(static flotilla => flotilla.WithDistributedCache(new string('k', 17_000)));
        await SaysAsync(unreadable, HealthStatus.Unhealthy, "too_large");

        await using var app = shared.App(static _ => { });
        var prefix = new string('k', 17_000);
        var clock = new ManualClock();
        using var refused = new EndlessWatch(shared.Database, prefix, static _ => { }, () => { }, () => NullLogger.Instance)
        {
            Time = clock,
        };
        app.GetRequiredService<Registration>().Watches.Enqueue(refused);
        refused.Start();
        await Eventually.IsTrueAsync(() => clock.Timers.Count == 2, "the watch was refused, and pauses");
        clock.Advance(TimeSpan.FromSeconds(3));
        await SaysAsync(app, HealthStatus.Healthy, "1 nodes");
        clock.Advance(TimeSpan.FromMilliseconds(1));
        await SaysAsync(app, HealthStatus.Degraded, "do not arrive (bad_request)");
    }

    [Fact]
    public async Task A_test_cluster_that_can_not_start_says_why()
    {
        var failure = await Assert.ThrowsAsync<InvalidOperationException>(() => FlotillaCluster.StartAsync(1, ["--shards", "many"]));
        Assert.Contains("many", failure.Message, StringComparison.Ordinal);
    }

    [Fact, Slow]
    public async Task Each_node_of_a_test_cluster_has_a_Redis_port()
    {
        await Assert.ThrowsAsync<ArgumentException>(() => FlotillaCluster.StartAsync(2, ["--resp=127.0.0.1:6379"]));
        await using var cluster = await FlotillaCluster.StartAsync(nodes: 2, ["--shards", "1"]);
        await using var redis = await StackExchange.Redis.ConnectionMultiplexer.ConnectAsync(
            $"{cluster.RedisConnectionString},connectTimeout=300000,asyncTimeout=300000");
        Assert.True(await redis.GetDatabase().StringSetAsync("a", "1"));
        foreach (var node in cluster.Nodes)
        {
            Assert.Equal("1", $"{await redis.GetServer($"{node.RedisAddress}").ExecuteAsync("GET", "a")}");
        }
    }

    // Past HealthCheckService, whose time limit is real.
    private static async Task SaysAsync(ServiceProvider app, HealthStatus status, string words)
    {
        var check = app.GetRequiredService<IOptions<HealthCheckServiceOptions>>().Value.Registrations.Single();
        var result = await check.Factory(app).CheckHealthAsync(new HealthCheckContext { Registration = check });
        Assert.Equal(("flotilla", status), (check.Name, result.Status));
        Assert.Contains(words, result.Description, StringComparison.Ordinal);
    }
}
