using Flotilla.Contracts;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;

namespace Flotilla.Node.Tests.Redis;

/// <summary>What Redis clients learn about a real cluster.</summary>
public sealed class ClusterStateTests
{
    private static readonly HostPort Any = new("127.0.0.1", 0);

    [Fact]
    public async Task WAIT_counts_replicas_and_a_node_without_a_majority_refuses_at_once_until_it_is_back()
    {
        await using var cluster = await TestCluster.StartAsync(
            3, shards: 1, change: static options => options with { Resp = Any, RequestTimeout = TimeSpan.FromSeconds(2) });
        using var client = await RedisConnection.OpenAsync(cluster[0].Resp!.Value.Port);
        await cluster[0].Gateway.PutSurelyAsync("a", "1");
        Assert.Equal(":2", await client.AskAsync("WAIT", "2", "0"));
        await cluster.KillAsync(1);
        Assert.Equal(":1", await client.AskAsync("WAIT", "2", "200"));

        await cluster.KillAsync(2);
        await UntilAsync(client, "PING", "-CLUSTERDOWN ");
        foreach (var command in new[] { "GET a", "SET a 2", "TTL a", "SCAN 0", "MGET a b" })
        {
            await UntilAsync(client, command, "-CLUSTERDOWN shard 1 is down");
        }

        await cluster.StartNodeAsync(1);
        await UntilAsync(client, "GET a", "$1");
        await UntilAsync(client, "PING", "+PONG");
    }

    [Fact]
    public async Task INFO_counts_the_keys_of_other_nodes_too_and_the_metrics_have_all_listeners()
    {
        await using var cluster = await TestCluster.StartAsync(2, shards: 2, replicas: 1, static options => options with { Resp = Any });
        using var client = await RedisConnection.OpenAsync(cluster[0].Resp!.Value.Port);
        for (var i = 0; i < 20; i++)
        {
            await UntilAsync(client, i % 2 == 0 ? $"SET k{i} v" : $"SET k{i} v EX 1000", "+OK");
        }

        await UntilAsync(client, "INFO keyspace", "db0:keys=20,expires=10,");
        using var http = new HttpClient();
        var metrics = await http.GetStringAsync(new Uri($"http://{cluster[0].Http}/metrics"), TestContext.Current.CancellationToken);
        Assert.Contains("flotilla_connections{listener=\"redis\"} 1\n", metrics, StringComparison.Ordinal);
        Assert.Contains("flotilla_connections{listener=\"rpc\"}", metrics, StringComparison.Ordinal);
        Assert.Contains("flotilla_redis_connections{port=\"resp\"} 1\n", metrics, StringComparison.Ordinal);
    }

    private static Task UntilAsync(RedisConnection client, string command, string part) => Eventually.IsTrueAsync(
        async () => (await client.AskAsync(command.Split(' ')))!.Contains(part, StringComparison.Ordinal), $"{command} gets {part}");
}
