using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests;

/// <summary>Reads that wait for a disk for less time than makes the node count as stalled (docs/internals/overload.md).</summary>
public sealed class SlowReadTests
{
    private const int Keys = 100;

    private static readonly string Value = new('v', 1000);

    [SimulatedTheory(Seeds = "1,2"), InlineData(false), InlineData(true)]
    public async Task A_read_that_times_out_at_the_disk_says_so_and_does_not_blame_the_leader(bool isForwarded)
    {
        var cluster = await FilledAsync(1);
        var (_, router) = await cluster.StartRouterAsync();
        await Claim.PassAsync(1);
        FailReads(cluster[0]);
        using var http = SimulatedCluster.HttpTo(isForwarded ? router.Http : cluster[0].Http);
        http.DefaultRequestHeaders.Add("Grpc-Timeout", "500m");
        foreach (var path in (string[])["/kv/cold", "/kv?prefix=k"])
        {
            using var answer = await http.GetAsync(path);
            Assert.Matches("overloaded.*waited for the disk", await answer.Content.ReadAsStringAsync());
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_leader_serves_the_reads_for_which_the_tail_of_a_chain_is_too_slow()
    {
        var cluster = await FilledAsync(3);
        await cluster[0].SwitchAsync(ShardMode.Chain);
        var (_, router) = await cluster.StartRouterAsync();
        await Claim.PassAsync(1);
        var (_, second, third) = cluster.Roles();
        FailReads(second);
        FailReads(third);
        using var http = SimulatedCluster.HttpTo(router.Http);
        using var answer = await http.GetAsync("/kv/k0");
        Assert.Contains(Value, await answer.Content.ReadAsStringAsync(), StringComparison.Ordinal);
    }

    private static void FailReads(WholeNode node) => node.Host.Records!.OnRead = static () => throw new IOException("Input/output error");

    private static async Task<SimulatedCluster> FilledAsync(int nodes)
    {
        var cluster = await SimulatedCluster.StartAsync(
            nodes, shards: 1, change: static options => options with { Replica = options.Replica with { MaxCacheBytes = 0 } });
        await cluster[0].Gateway.WriteKeysAsync(Keys, Value);
        await cluster[0].Changes.SnapshotAsync(ShardChoice.All, TimeSpan.FromSeconds(5)).IsDoneAsync();
        return cluster;
    }
}
