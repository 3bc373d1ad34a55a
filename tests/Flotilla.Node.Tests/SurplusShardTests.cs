using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>Two nodes create a shard with the same number.</summary>
public sealed class SurplusShardTests
{
    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Of_two_groups_born_under_one_number_one_retires_and_the_other_gets_its_share()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: static o => o with { RetiredTimeout = TimeSpan.Zero });
        await cluster[0].StoreKeysAsync(50);

        // Neither side can know which shard the other creates.
        await AddAndIsolateAsync(cluster, 0);
        Assert.Equal(ChangeCode.Done, (await cluster[1].Changes.AddShardAsync(new ShardId(2), cluster[1].Http)).Code);
        cluster.World.Network.HealAll();
        await Claim.WithinAsync(0.1, () => cluster.Log.Has(2400, "number 2:"), "both are reported");
        await Claim.WithinAsync(4, () => cluster.Log.Has(2409, "Shard 2:"), "one says that it goes");
        await Claim.WithinAsync(2, () => cluster.Log.Has(2410, "Shard 2 was removed"), "its replica is taken away");
        await cluster.HaveSharesAsync(SlotShares.Growing, 1, 2);
        Assert.All(cluster.Running, i => Assert.Empty(cluster[i].Gateway.Status.Problems ?? []));
        await cluster[2].HasKeysAsync(50);
    }

    [SimulatedFact, Slow]
    public async Task A_node_that_has_missed_the_whole_life_of_a_shard_does_not_bring_its_number_back()
    {
        var cluster = await SimulatedCluster.StartAsync(4, shards: 1);
        await AddAndIsolateAsync(cluster, 3);
        await Claim.PassAsync(3); // Now it counts as down, and gets no replica.
        Assert.Equal(ChangeCode.Done, (await cluster[0].Changes.AddShardAsync(new ShardId(2), cluster[0].Http)).Code);
        await Claim.WithinAsync(SlotShares.Growing, () => cluster[0].StatusOf(2).SlotCount() > 0, "it gets slots");
        await cluster[0].RemoveShardAsync(2);
        await Claim.WithinAsync(SlotShares.Shrinking, () => cluster[0].StatusOf(2) is null, "it retires");

        cluster.World.Network.HealAll();
        await Claim.ThroughoutAsync(6, () => cluster[0].StatusOf(2) is null or { State: "joining" }, "the second group gets no slots");
        await cluster.HaveSharesAsync(0, 1);
    }

    /// <summary>A node is partitioned after it has asked the others, and before it creates shard 2.</summary>
    private static async Task AddAndIsolateAsync(SimulatedCluster cluster, int node)
    {
        await Claim.PassAsync(1);
        var adding = cluster[node].Changes.AddShardAsync(new ShardId(2), cluster[node].Http);

        // The node asks twice, to choose a node and to create the shard, and reads the replies 5 ms later each time.
        await Claim.PassAsync(0.009);
        cluster.Isolate(node);
        Assert.Equal(ChangeCode.Done, (await adding).Code);
    }
}
