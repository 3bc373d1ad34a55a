using System.Net.Http.Json;
using Flotilla.Contracts.Http;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests;

/// <summary>A slow node says why it is slow, and the tools for a slow cluster wait for it.</summary>
public sealed class StrainTests
{
    private static readonly ShardId Shard = new(1);

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_leader_is_overloaded_only_while_it_is_both_busy_and_slow_even_if_its_clients_ask_another_node()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: static options => options with { SpreadsLeaders = true });
        await Claim.PassAsync(14);
        var leader = cluster.LeaderOf(Shard);
        cluster[leader].Host.Load = 1;
        await WriteAsync(cluster, (leader + 1) % 3, seconds: 12);
        Assert.Empty(WarningsOf(cluster[leader]));

        cluster[leader].Host.LoopLag = TimeSpan.FromMilliseconds(60);
        await WriteAsync(cluster, (leader + 1) % 3, seconds: 12);
        var overload = Assert.Single(WarningsOf(cluster[leader]), static one => one.Text.Contains("overloaded", StringComparison.Ordinal));
        Assert.Contains("its CPU load is 100 %", overload.Text, StringComparison.Ordinal);
        Assert.EndsWith("flotilla hot-keys", overload.Command, StringComparison.Ordinal);

        cluster[leader].Host.LoopLag = TimeSpan.FromMicroseconds(50);
        await WriteAsync(cluster, (leader + 1) % 3, seconds: 12);
        Assert.Empty(WarningsOf(cluster[leader]));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Disks_that_are_all_slow_are_named_as_the_cause_and_not_the_CPUs()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        for (var node = 0; node < 3; node++)
        {
            cluster[node].Host.DiskTime = TimeSpan.FromMilliseconds(300);
        }

        await WriteAsync(cluster, 0, seconds: 12);
        Assert.StartsWith("the disk of node n1 is slow: syncs take", Assert.Single(WarningsOf(cluster[0])).Text, StringComparison.Ordinal);
        await Claim.WithinAsync(5, () => WarningsOf(cluster[0]).Count == 0, "without writes, nothing waits for the disk");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_disk_whose_syncs_take_seconds_is_called_slow_too()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var follower = cluster[(cluster.LeaderOf(Shard) + 1) % 3];
        follower.Host.DiskTime = TimeSpan.FromMilliseconds(1800);
        await WriteAsync(cluster, cluster.LeaderOf(Shard), seconds: 14);
        Assert.Contains(WarningsOf(follower), static one => one.Text.Contains("is slow: syncs take", StringComparison.Ordinal));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_traffic_has_the_hot_key_of_a_slow_node_if_the_caller_allows_the_time()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        _ = await CallAsync(await cluster.RedisToAsync(1), "GET hot");
        cluster[1].Process.IsFrozen = true;
        var hasty = TrafficAsync("1S");
        var withLongTimeout = TrafficAsync("30S");
        await Claim.PassAsync(6);
        cluster[1].Process.IsFrozen = false;

        Assert.Equal(["n2"], (await hasty).Missing);
        Assert.Equal("hot", Assert.Single((await withLongTimeout).Keys).Key);

        async Task<TrafficDocument> TrafficAsync(string timeout)
        {
            using var http = SimulatedCluster.HttpTo(cluster[0].Http);
            http.DefaultRequestHeaders.Add("Grpc-Timeout", timeout);
            return (await http.GetFromJsonAsync("/traffic", DocumentsJson.Default.TrafficDocument))!;
        }
    }

    private static IReadOnlyList<StatusProblem> WarningsOf(WholeNode node) => node.Gateway.Status.Problems ?? [];

    private static Task WriteAsync(SimulatedCluster cluster, int node, int seconds)
    {
        var endMs = Machine.Current.NowMs + (seconds * 1000);
        return Task.WhenAll(Enumerable.Range(0, 8).Select(async client =>
        {
            var redis = await cluster.RedisToAsync(node);
            while (Machine.Current.NowMs < endMs)
            {
                _ = await redis.CallAsync("SET", $"k{client}", "v");
                await Machine.Current.Delay(100);
            }
        }));
    }
}
