using System.Net;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests;

/// <summary>Full memory does not stop a node: the cluster refuses further records and goes on.</summary>
public sealed class FullMemoryTests
{
    [SimulatedFact(Seeds = "1")]
    public async Task The_buffers_of_a_bulk_load_shrink_the_cache_of_the_smallest_node_but_do_not_make_it_full()
    {
        var node = SimulatedCluster.Make(1)[0];
        node.Host.HeapBytes = MemoryBudget.Least.HeapBytes;
        await node.StartAsync();
        await Claim.PassAsync(2);
        var before = node.Gateway.Status.Memory!.Accounts;

        node.Host.OtherBytes = 72 << 20;
        await Claim.PassAsync(1);
        await node.Gateway.WriteAsync("key", "value");
        var after = node.Gateway.Status.Memory!.Accounts;
        Assert.Equal(before.Total, after.Total);
        Assert.InRange(after.Cache, 1, before.Cache / 2);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_process_that_stays_above_its_total_says_so_once()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        cluster[0].Host.OtherBytes = cluster[0].Gateway.Status.Memory!.Accounts.Total + 1;
        await Claim.ThroughoutAsync(9, () => cluster.Log.Count(2030) == 0, "a burst is no reason to warn");
        await Claim.PassAsync(15);
        Assert.Equal(1, cluster.Log.Count(2030));
    }

    [SimulatedTheory(Seeds = "1"), InlineData(ShardMode.Raft), InlineData(ShardMode.Chain), InlineData(ShardMode.Quorum)]
    public async Task One_full_voter_is_named_at_every_door_while_reads_and_deletes_go_on_until_it_has_space_or_is_gone(ShardMode mode)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: options => options with { Mode = mode });
        var (leader, full, _) = cluster.Roles();
        await leader.Gateway.WriteAsync("k", "v");
        await UseAsync(full, 97);
        foreach (var node in cluster.Running)
        {
            using var answer = await cluster[node].HttpPutAsync("new");
            Assert.Equal(HttpStatusCode.TooManyRequests, answer.StatusCode);
            Assert.Matches($"\"detail\":\"[^\"]*the memory of {full.Options.NodeId} is full", await answer.Content.ReadAsStringAsync());
            Assert.Equal("v", await cluster[node].Gateway.ReadAsync("k"));
        }

        Assert.Same(leader, cluster.Roles().Leader);
        Assert.True(full.Warns("97 % of its working memory"));
        Assert.Equal(ResultCode.Ok, (await leader.Gateway.ExecuteAsync(Command.Delete("k"u8.ToArray()), CallOptions.Default)).Result.Code);
        await UseAsync(full, 50);
        await leader.Gateway.WriteAsync("new", "v");

        await UseAsync(full, 97);
        await leader.Gateway.RefusesAsync(ResultCode.Overloaded, "is full");
        await full.KillAsync();
        await Claim.PassAsync(0.15); // A chain misses a replica after 100 ms.
        var taken = await leader.Gateway.PutAsync("newer", "v");
        Assert.True(taken.Result.Code == ResultCode.Ok || (mode, taken.Result.Code) == (ShardMode.Chain, ResultCode.ReplicaUnavailable));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Used_memory_over_maxmemory_says_how_near_a_node_is_to_refusing_writes()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        var node = cluster[0];
        using var client = await cluster.RedisToAsync(0);
        await node.Gateway.WriteKeysAsync(100, new string('x', 20_000), "orders/");
        Assert.InRange(await ShareAsync(), 0, 0.1);

        await UseAsync(node, 92);
        Assert.InRange(await ShareAsync(), 0.91, 0.95);

        await UseAsync(node, 50);
        node.Host.Disk.FreeBytes = node.Options.DiskReserveBytes;
        await Claim.PassAsync(2);
        Assert.StartsWith("-OOM", await client.CallAsync("SET", "new", "v"), StringComparison.Ordinal);
        Assert.Equal(1, await ShareAsync());

        async Task<double> ShareAsync()
        {
            var lines = (await client.CallAsync("INFO", "memory"))!.Split("\r\n");
            return Field("used_memory:") / Field("maxmemory:");

            double Field(string name) =>
                long.Parse(lines.Single(line => line.StartsWith(name, StringComparison.Ordinal))[name.Length..], provider: null);
        }
    }

    /// <summary>The node sees it at its next check, and the others at theirs. Each checks every 250 ms at least.</summary>
    private static Task UseAsync(WholeNode node, int percent)
    {
        node.Host.OtherBytes = (new MemoryBudget(node.Host.HeapBytes).DataBytes * percent / 100) + 1 + (64 << 20); // with buffers
        return Claim.PassAsync(0.55);
    }
}
