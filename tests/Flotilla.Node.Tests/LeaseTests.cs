using Flotilla.Topology;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests;

/// <summary>Whole nodes with <c>--reads lease</c>.</summary>
public sealed class LeaseTests
{
    [SimulatedFact, Trait("Hazard", "33")]
    public async Task A_steady_reader_never_waits_for_other_nodes_until_its_leader_is_partitioned_for_longer_than_the_lease()
    {
        var cluster = await StartAsync();
        var leader = cluster.LeaderOf(new ShardId(1));
        var gateway = cluster[leader].Gateway;
        cluster.World.Network.Latency = TimeSpan.FromMilliseconds(5);
        await gateway.WriteAsync("k", "old");
        await gateway.ReadAsync("k");
        for (var i = 0; i < 100; i++)
        {
            await Claim.PassAsync(0.005);
            var began = cluster.World.Now;
            Assert.Equal("old", await gateway.ReadAsync("k"));
            Assert.InRange((cluster.World.Now - began).TotalMilliseconds, 0, 1);
        }

        cluster.Isolate(leader);
        Assert.Equal("old", await gateway.ReadAsync("k"));
        await Claim.PassAsync(0.041);
        var late = gateway.ReadAsync("k");
        await cluster[(leader + 1) % 3].Gateway.WriteAsync("k", "new");
        cluster.World.Network.HealAll();
        Assert.Equal("new", await late);
    }

    [SimulatedFact]
    public async Task Most_reads_of_a_steady_Redis_client_need_no_flush_and_each_sees_the_write_before_it()
    {
        var cluster = await StartAsync();
        var leader = cluster.LeaderOf(new ShardId(1));
        var replica = cluster[leader].Replicas.Single();
        using var client = await cluster.RedisToAsync(leader);
        for (var i = 0; i < 100; i++)
        {
            Assert.Equal($"+OK +PONG ${i}", await CallAsync(client, $"SET k {i}", "PING", "GET k"));
        }

        // Raft counts only the reads for which a flush has requested a read index.
        Assert.InRange(replica.Admission.Lookups.Hits - replica.Raft.LeaseReads, 50, 110);
    }

    [SimulatedFact, Trait("Hazard", "33")]
    public async Task A_partitioned_leader_answers_no_Redis_read_after_its_lease_however_often_it_tries_to_renew_it()
    {
        var cluster = await StartAsync();
        var leader = cluster.LeaderOf(new ShardId(1));
        var clients = await Task.WhenAll(Enumerable.Range(0, 10).Select(_ => cluster.RedisToAsync(leader)));
        Assert.Equal("+OK", await clients[0].CallAsync("SET", "k", "old"));
        foreach (var client in clients)
        {
            // Only after a short reply does a connection read without the gateway.
            Assert.Equal("$old", await client.CallAsync("GET", "k"));
        }

        cluster.Isolate(leader);
        await Claim.PassAsync(0.041);
        var reads = new List<Task<string?>>();
        foreach (var client in clients)
        {
            reads.Add(client.CallAsync("GET", "k"));
            await Claim.PassAsync(0.005);
        }

        await cluster[(leader + 1) % 3].Gateway.WriteAsync("k", "new");
        cluster.World.Network.HealAll();
        Assert.All(await Task.WhenAll(reads), static reply => Assert.Equal("$new", reply));
        Array.ForEach(clients, static client => client.Dispose());
    }

    [SimulatedTheory(Seeds = "1")]
    [InlineData(4 << 10), InlineData(long.MaxValue)]
    public async Task A_pipeline_gets_its_replies_in_order_from_a_large_cache_and_if_some_records_are_on_disk(long cacheBytes)
    {
        const int keys = 600;
        var value = new string('v', 2000);
        var cluster = await StartAsync(cacheBytes);
        using var client = await cluster.RedisToAsync(cluster.LeaderOf(new ShardId(1)));
        _ = await CallAsync(client, [.. Enumerable.Range(0, keys).Select(i => $"SET k{i} {i:D3}{value}")]);
        for (var first = 0; first < keys; first += 50)
        {
            // The first record is in memory even in a small cache, so the pipeline has a reply before it must wait.
            var numbers = Enumerable.Range(first, 50).ToArray();
            Assert.Equal($"${first:D3}{value}", await client.CallAsync("GET", $"k{first}"));
            Assert.Equal("$", await client.CallAsync("GETRANGE", "missing", "0", "2"));
            Assert.Equal(
                string.Join(' ', numbers.Select(static i => $"${i:D3}")),
                await CallAsync(client, [.. numbers.Select(static i => $"GETRANGE k{i} 0 2")]));
        }
    }

    private static async Task<SimulatedCluster> StartAsync(long cacheBytes = long.MaxValue)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: options => options with
        {
            Replica = options.Replica with { MaxCacheBytes = cacheBytes, Raft = options.Replica.Raft with { ReadsByLease = true } },
        });
        await Claim.PassAsync(2); // Until the routing tables show that the replicas have caught up.
        return cluster;
    }
}
