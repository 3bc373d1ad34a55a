using System.Globalization;
using System.Net;
using System.Reflection;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Server;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

public sealed class ServingTests
{
    [SimulatedTheory(Seeds = "1"), InlineData(3, 3), InlineData(4, 1)]
    public async Task Every_node_serves_puts_and_gets_of_every_key_also_without_a_replica(int nodes, int replicas)
    {
        var cluster = await SimulatedCluster.StartAsync(nodes, shards: nodes, replicas);
        for (var k = 0; k < 24; k++)
        {
            await cluster[k % nodes].Gateway.WriteAsync($"key-{k}", $"{k}");
            Assert.Equal($"{k}", await cluster[(k + 1) % nodes].Gateway.ReadAsync($"key-{k}"));
            Assert.Equal($"{k}", await cluster[(k + 2) % nodes].Gateway.ReadAsync($"key-{k}", new(true, Stale: replicas == 1, 0)));
        }

        Assert.Null(await cluster[0].Gateway.ReadAsync("no such key"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_swap_with_a_stale_version_changes_nothing_whichever_node_is_asked()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        var first = await cluster[0].Gateway.PutAsync("k", "1");
        for (var node = 0; node < 3; node++)
        {
            var good = await cluster[node].Gateway.ExecuteAsync(
                Command.CompareAndSwap(Bytes("k"), first.Result.Version, Bytes($"{node}")), CallOptions.Default);
            Assert.Equal(ResultCode.Ok, good.Result.Code);
            var stale = await cluster[node].Gateway.ExecuteAsync(
                Command.CompareAndSwap(Bytes("k"), first.Result.Version, Bytes("never")), CallOptions.Default);
            Assert.Equal(ResultCode.VersionMismatch, stale.Result.Code);
            Assert.Equal(good.Result.Version, stale.Result.Version);
            Assert.Equal($"{node}", await cluster[(node + 1) % 3].Gateway.ReadAsync("k"));
            first = good;
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_node_told_not_to_forward_names_the_leader_and_its_http_address()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        foreach (var node in cluster.Running)
        {
            var answer = await cluster[node].Gateway.PutAsync("hint", "v", new CallOptions(Forward: false, Stale: false, TimeoutMs: 0));
            var leader = cluster.LeaderOf(answer.Shard);
            Assert.Equal(node == leader ? ResultCode.Ok : ResultCode.NotLeader, answer.Result.Code);
            Assert.True(node == leader || (answer.Leader, answer.LeaderHttp) == (SimulatedCluster.Id(leader), $"{cluster[leader].Http}"));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_router_learns_the_cluster_from_one_node_and_serves_it()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        var (process, router) = await cluster.StartRouterAsync(options => options with { Nodes = [cluster[1].Http] });
        var gateway = WholeNode.In(process, router.Gateway);
        await gateway.WriteAsync("through the router", "yes");
        Assert.Equal("yes", await cluster[0].Gateway.ReadAsync("through the router"));
        Assert.Equal("yes", await gateway.ReadAsync("through the router"));
        await Claim.WithinAsync(
            0.1, () => gateway.Status.Nodes.Count(n => n.Alive) == 3 && cluster[0].Gateway.Status.Routers is [_], "all are connected");
        Assert.Equal([$"{router.Http}"], cluster[0].Gateway.Status.Routers);
        var status = gateway.Status;
        Assert.True(status.IsRouter);
        Assert.Equal(cluster[0].Gateway.Status.ClusterId, status.ClusterId);
        Assert.Equal(3, status.Shards.Count);
        Assert.Equal(16384, status.Shards.Sum(s => s.SlotCount()));
    }

    [SimulatedTheory(Seeds = "1")]
    [InlineData(3 << 19, HttpStatusCode.OK)]
    [InlineData(5 << 19, HttpStatusCode.RequestEntityTooLarge)]
    public async Task A_router_takes_values_as_long_as_its_nodes_do(int length, HttpStatusCode expected)
    {
        var cluster = await SimulatedCluster.StartAsync(
            1, change: static options => options with { Replica = options.Replica with { MaxValueBytes = 2 << 20 } });
        var (_, router) = await cluster.StartRouterAsync();
        using var http = SimulatedCluster.HttpTo(router.Http);
        using var value = new ByteArrayContent(new byte[length]) { Headers = { ContentType = new("application/octet-stream") } };
        using var answer = await http.PutAsync("/kv/k", value);
        Assert.Equal(expected, answer.StatusCode);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_status_reports_nodes_shards_and_replicas()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        var status = cluster[0].Gateway.Status;
        Assert.All(status.Nodes, n => Assert.True(n is { Alive: true, Http: not null }));
        Assert.Equal([new NodeId("n1"), new NodeId("n2"), new NodeId("n3")], status.Nodes.Select(n => n.Node));
        Assert.Equal(3, status.Local.Count);
        Assert.All(status.Local, r => Assert.True(r.Admitted));
        Assert.All(status.Shards, s => Assert.Equal(3, s.Voters.Count));
        Assert.All(status.Shards, s => Assert.True(s.Term > Term.Zero));
        Assert.Equal(0, status.AgeMs);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Nodes_and_routers_say_in_their_metrics_what_was_built()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        var (_, router) = await cluster.StartRouterAsync();
        var built = typeof(NodeHost).Assembly.GetCustomAttribute<AssemblyInformationalVersionAttribute>()!.InformationalVersion;
        foreach (var address in new[] { cluster[0].Http, router.Http })
        {
            using var http = SimulatedCluster.HttpTo(address);
            var lines = (await http.GetStringAsync("/metrics")).Split('\n');
            var info = lines.Single(line => line.StartsWith("flotilla_build_info{", StringComparison.Ordinal));
            Assert.Contains($"version=\"{built}\"", info, StringComparison.Ordinal);
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_node_measures_its_log_and_its_disk()
    {
        var cluster = await SimulatedCluster.StartAsync(
            1, shards: 1, replicas: 1, static options => options with { Ring = Ring.First });
        await cluster[0].Gateway.WriteAsync("k", new string('v', 10_000));
        using var http = cluster.HttpTo(0);
        var metrics = await ReadAsync();
        Assert.InRange(ValueOf("flotilla_wal_appended_bytes_total"), 10_000, long.MaxValue);
        Assert.Equal(1, ValueOf("flotilla_upgrade_unfinished"));
        await cluster[0].Changes.FinishUpgradeAsync(TimeSpan.FromSeconds(2));
        metrics = await ReadAsync();
        Assert.Equal(0, ValueOf("flotilla_upgrade_unfinished"));

        // Nodes of other tests in this process report their disks to the same meter.
        Assert.All(
            ["flotilla_disk_free_bytes", "flotilla_disk_reserve_bytes", "flotilla_disk_low"], name => Assert.True(ValueOf(name) >= 0));

        async Task<string[]> ReadAsync() => (await http.GetStringAsync("/metrics")).Split('\n');

        long ValueOf(string name)
        {
            var line = metrics.Single(line => line.StartsWith(name + " ", StringComparison.Ordinal));
            return long.Parse(line[name.Length..], CultureInfo.InvariantCulture);
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Bad_calls_are_refused_before_they_reach_a_stream()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        foreach (var node in cluster.Running)
        {
            Assert.Equal(ResultCode.BadRequest, (await cluster[node].Gateway.PutAsync("", "v")).Result.Code);
            Assert.Equal(ResultCode.BadRequest, (await cluster[node].Gateway.GetAsync(default, CallOptions.Default)).Result.Code);
            Assert.Equal(ResultCode.TooLarge, (await cluster[node].Gateway.PutAsync(new string('k', 5000), "v")).Result.Code);

            // A page size of 0 means one record.
            Assert.Equal(ResultCode.Ok, (await cluster[node].Gateway.ScanAsync(new(default, default, 0, 0), CallOptions.Default)).Code);
        }

        await cluster[0].Gateway.WriteAsync("after", "fine");
    }
}
