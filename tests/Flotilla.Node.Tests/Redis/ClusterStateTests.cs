using Flotilla.Testing;

namespace Flotilla.Node.Tests.Redis;

/// <summary>What Redis clients learn about a cluster.</summary>
public sealed class ClusterStateTests
{
    [SimulatedFact]
    public async Task WAIT_counts_replicas_and_a_node_without_a_majority_refuses_at_once_until_it_is_back()
    {
        var cluster = await SimulatedCluster.StartAsync(
            3, shards: 1, change: static options => options with { RequestTimeout = TimeSpan.FromSeconds(2) });
        using var client = await cluster.RedisToAsync(0);
        await cluster[0].Gateway.WriteAsync("a", "1");
        Assert.Equal(":2", await client.CallAsync("WAIT", "2", "0"));
        await cluster[1].KillAsync();
        Assert.Equal(":1", await client.CallAsync("WAIT", "2", "200"));

        await cluster[2].KillAsync();
        await UntilAsync(4, client, "PING", "-CLUSTERDOWN ");
        foreach (var command in new[] { "GET a", "SET a 2", "TTL a", "SCAN 0", "MGET a b" })
        {
            await UntilAsync(0, client, command, "-CLUSTERDOWN shard 1 is down");
        }

        await cluster[1].StartAsync();
        await UntilAsync(1, client, "GET a", "$1");
        await UntilAsync(0, client, "PING", "+PONG");
    }

    [SimulatedFact, Slow]
    public async Task INFO_counts_the_keys_of_other_nodes_too_and_the_metrics_have_all_listeners()
    {
        var cluster = await SimulatedCluster.StartAsync(2, shards: 2, replicas: 1);
        using var client = await cluster.RedisToAsync(0);
        for (var i = 0; i < 20; i++)
        {
            Assert.Equal("+OK", await client.CallAsync((i % 2 == 0 ? $"SET k{i} v" : $"SET k{i} v EX 1000").Split(' ')));
        }

        // A node counts once a second, and its report is used for a second.
        await UntilAsync(2.1, client, "INFO keyspace", "db0:keys=20,expires=10,");
        using var http = cluster.HttpTo(0);
        var metrics = await http.GetStringAsync("/metrics");
        Assert.Contains("flotilla_connections{listener=\"redis\"} 1\n", metrics, StringComparison.Ordinal);
        Assert.Contains("flotilla_connections{listener=\"rpc\"}", metrics, StringComparison.Ordinal);
        Assert.Contains("flotilla_redis_connections{port=\"resp\"} 1\n", metrics, StringComparison.Ordinal);
    }

    private static Task UntilAsync(double seconds, RedisConnection client, string command, string part) => Claim.WithinAsync(
        seconds,
        async () => (await client.CallAsync(command.Split(' ')))!.Contains(part, StringComparison.Ordinal),
        $"{command} gets {part}");
}
