using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using static Flotilla.Node.Tests.Clusters.MembershipSteps;

namespace Flotilla.Node.Tests;

/// <summary>A node starts with the data directory of another cluster, which an earlier release began with the same flags.</summary>
public sealed class ForeignDataTests
{
    private static readonly CallOptions Stale = new(true, Stale: true, 0);

    /// <param name="elections">How many more elections the other cluster had, so that its terms are higher.</param>
    [SimulatedTheory(Seeds = "1"), Slow, InlineData(0), InlineData(5), Trait("Hazard", "17")]
    public async Task A_directory_of_a_cluster_with_an_equal_id_takes_no_part_and_is_replaced_by_itself(int elections)
    {
        var cluster = await MixAsync(token: null, elections);
        var node = cluster[1];
        await Claim.WithinAsync(0.1, () => node.Gateway.Status.Local is [{ Admitted: false, MembershipIsTaken: true }], "it is no member");
        Assert.Equal(("one", "one"), (await node.Gateway.ReadAsync("who"), await node.Gateway.ReadAsync("who", Stale)));
        await Claim.WithinAsync(2, () => cluster.Log.Has(2108, "Node n2 is not running on the data directory"), "the others say so");

        // The node checks ten times, once a second.
        Assert.IsType<NodeRebuildsException>(await node.Failed.Within(TimeSpan.FromSeconds(12)));
        Assert.True(cluster.Log.Has(2600, "belongs to another cluster: it knows n1 and n3"));
        await node.KillAsync();
        await node.StartAsync();
        await cluster.VotesAsync(Placement, node);
        Assert.Equal(("one", 1), (await node.Gateway.ReadAsync("who", Stale), node.Gateway.Status.Local[0].Keys));
        var aside = Assert.Single(
            cluster.Log.Lines.SelectMany(static line => line.Text.Split(' ', ';', '/')).Distinct(StringComparer.Ordinal),
            static word => word.StartsWith("replaced-", StringComparison.Ordinal));
        Assert.NotEmpty(node.Host.Disk.Folder($"{aside}/wal").List());
    }

    [SimulatedFact, Slow]
    public async Task A_directory_of_a_cluster_with_another_token_is_refused()
    {
        var cluster = await MixAsync(token: "green");
        Assert.True(cluster.Log.Has(2103, "node n2 belongs to cluster") || cluster.Log.Has(2102, "node n2 belongs to cluster"));
        Assert.True(cluster.Log.Has(3000, "--initial-cluster-token has no effect"));
        await Claim.ThroughoutAsync(3, () => cluster[0].Gateway.Status.Silent.SequenceEqual([SimulatedCluster.Id(1)]), "n2 stays out");
    }

    [SimulatedFact]
    public async Task A_token_travels_to_nodes_that_join()
    {
        var cluster = await SimulatedCluster.StartAsync(2, shards: 1, change: static o => o with { InitialClusterToken = "blue" });
        var joined = await cluster.JoinThroughAsync(0);
        await cluster.AreConnectedAsync();
        await joined.StopAsync();
        await joined.StartAsync();
        Assert.Equal(cluster[0].Gateway.Status.ClusterId, joined.Gateway.Status.ClusterId);
    }

    /// <summary>Begins two clusters that differ only in their token. Then the first runs again, but n2 has the second's disk.</summary>
    /// <remarks>The nodes are killed before they have assigned a bootstrap id, so that their data is as old releases left it.</remarks>
    private static async Task<SimulatedCluster> MixAsync(string? token, int elections = 0)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: Steps.WithoutBootstrapId);
        await cluster[0].Gateway.WriteAsync("who", "one");
        await cluster.InTurnAsync(static node => node.KillAsync());
        var disks = (cluster[0].Host.Disk, cluster[2].Host.Disk);
        await cluster.InTurnAsync(node =>
        {
            (node.Host.Disk, node.Options) = (SimulatedHost.NewDisk(), node.Options with { InitialClusterToken = token });
            return node.StartAsync();
        });
        await cluster[0].Gateway.WriteAsync("who", "two");
        await cluster.VotesAsync(0.1, cluster[1]);
        for (var i = 1; i <= elections; i++)
        {
            await cluster[0].Changes.TransferAsync(new ShardId(1), SimulatedCluster.Id(i % 3), ChangeTimeout).IsDoneAsync();
        }

        await cluster.InTurnAsync(static node => node.KillAsync());
        (cluster[0].Host.Disk, cluster[2].Host.Disk) = disks;
        await cluster.InTurnAsync(static node => node.StartAsync());
        Assert.Equal("one", await cluster[0].Gateway.ReadAsync("who"));
        return cluster;
    }
}
