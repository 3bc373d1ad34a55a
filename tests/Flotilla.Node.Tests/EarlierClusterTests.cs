using Flotilla.Node.Tests.Clusters;
using Flotilla.Primitives;
using Flotilla.Topology;
using static Flotilla.Node.Tests.Clusters.MembershipSteps;

namespace Flotilla.Node.Tests;

/// <summary>A node lost its disk, and starts with the flags of a cluster that an earlier release began.</summary>
[Trait("Hazard", "17")]
public sealed class EarlierClusterTests
{
    [SimulatedTheory(Seeds = "1"), InlineData(Ring.First), InlineData(Ring.Newest)]
    public async Task A_wiped_node_of_an_older_cluster_finds_its_cluster_and_becomes_a_member_anew(int ring)
    {
        var (cluster, began) = await WipeInOlderAsync(ring);
        await cluster[2].StartAsync();
        Assert.Equal((began, "v"), (cluster[2].Gateway.Status.ClusterId, await cluster[2].Gateway.ReadAsync("k")));
        await cluster[0].RemoveAsync(cluster[2]).IsDoneAsync();
        await cluster.VotesAsync(Placement, cluster[2]);
    }

    /// <summary>With seed 7 the node replaces the shard's route while the read waits for a leader.</summary>
    [SimulatedFact(Seeds = "1,7")]
    public async Task One_that_starts_while_all_others_are_down_waits_and_rejoins_once_they_are_there()
    {
        var (cluster, began) = await WipeInOlderAsync(Ring.First);
        await cluster.InTurnAsync(static node => node.KillAsync());
        var start = cluster[2].StartAsync();
        await Claim.ThroughoutAsync(3, () => !start.IsCompleted, "it has no cluster");
        await cluster.InTurnAsync(static node => node.StartAsync(), 0, 1);
        await start.TakesAtMost(0.1);
        Assert.Equal((began, "v"), (cluster[2].Gateway.Status.ClusterId, await cluster[2].Gateway.ReadAsync("k")));
    }

    /// <summary>Begins a cluster as an earlier release does, and wipes n3. Later starts of its nodes use this release.</summary>
    private static async Task<(SimulatedCluster Cluster, ulong Id)> WipeInOlderAsync(int ring)
    {
        var cluster = await SimulatedCluster.StartAsync(3, change: options => options with { Ring = ring, Level = ReplayRule.Ring });
        await cluster[0].Gateway.WriteAsync("k", "v");
        foreach (var node in cluster.Running)
        {
            cluster.Change(node, static options => options with { Ring = Ring.Newest, Level = FormatLevel.Newest });
        }

        await cluster[2].LoseDiskAsync();
        return (cluster, cluster[0].Gateway.Status.ClusterId);
    }
}
