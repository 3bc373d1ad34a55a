using Flotilla.Topology;

namespace Flotilla.Node.Tests;

/// <summary>Whole nodes with <c>--reads lease</c>.</summary>
public sealed class LeaseTests
{
    [SimulatedFact, Trait("Hazard", "33")]
    public async Task A_steady_reader_never_waits_for_other_nodes_until_its_leader_is_partitioned_for_longer_than_the_lease()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: static options => options with
        {
            Replica = options.Replica with { Raft = options.Replica.Raft with { ReadsByLease = true } },
        });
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
}
