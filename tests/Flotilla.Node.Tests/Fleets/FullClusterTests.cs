using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using static Flotilla.Node.Tests.Fleets.FleetSteps;

namespace Flotilla.Node.Tests.Fleets;

/// <summary>How to recover a cluster whose disks are all full.</summary>
[Trait("Hazard", "16")]
[Slow]
public sealed class FullClusterTests
{
    private const long DiskBytes = 16 << 20;
    private static readonly string Value = new('v', 20_000);

    [SimulatedFact(Seeds = "1")]
    public async Task Three_full_nodes_take_writes_again_once_a_larger_one_has_joined_their_zone()
    {
        var (cluster, keys) = await FillAsync("aaa");
        await Claim.WithinAsync(15, () => cluster[0].Placement().Obstacles.Count > 0, "status says what is needed");
        Assert.Contains("Start another node with --zone a,", cluster[0].Placement().Obstacles[0], StringComparison.Ordinal);

        var large = await cluster.JoinInAsync('a');
        await Claim.WithinAsync(60, () => TakesWritesAsync(cluster[0]), "all shards take writes");
        await Claim.PassAsync(20);
        await cluster.CopiesNothingAsync(() => Claim.PassAsync(15));
        await cluster[1].Gateway.WriteKeysAsync(40, Value, "more");
        Assert.True(await large.Gateway.HasKeysAsync(keys, Value));
        Assert.All(large.Gateway.Status.Shards, static shard => Assert.Equal(3, shard.Voters.Count));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Where_one_new_node_is_not_enough_the_status_names_the_zones_that_need_one()
    {
        var (cluster, keys) = await FillAsync("abc");
        await cluster.JoinInAsync('a');
        await Claim.PassAsync(40);
        Assert.Collection(
            cluster[0].Placement().Obstacles,
            static text => Assert.Contains("--zone b", text, StringComparison.Ordinal),
            static text => Assert.Contains("--zone c", text, StringComparison.Ordinal));

        await cluster.JoinInAsync('b');
        await Claim.WithinAsync(60, () => TakesWritesAsync(cluster[0]), "all shards take writes");
        Assert.True(await cluster[0].Gateway.HasKeysAsync(keys, Value));
    }

    [SimulatedTheory(Seeds = "1"), InlineData("aaa"), InlineData("aabb"), Trait("Hazard", "106")]
    public async Task A_small_node_in_a_zone_of_its_own_does_not_count_while_it_is_full_and_loses_its_replicas(string zones)
    {
        var cluster = await StartAsync(zones, shards: 4);
        var newcomer = await cluster.JoinInAsync('z');
        await Claim.PassAsync(10);
        Assert.Equal(zones == "aaa" ? 3 : 4, cluster[0].VotesOf(newcomer));
        Assert.Equal(1, cluster[0].Placement().SurvivesNodes);

        newcomer.Host.Disk.CapacityBytes = DiskBytes / 2;
        for (var key = 0; cluster[0].Placement().SurvivesNodes > 0; key++)
        {
            Assert.True(key < 2000, "the full voter still counts");
            await cluster[0].Gateway.WriteAsync($"k{key}", Value);
            await Claim.PassAsync(0.02);
        }

        Assert.Equal(cluster[0].VotesOf(newcomer), cluster[0].Redundancy().UnderReplicated);
        await Claim.WithinAsync(30, () => cluster[0].Redundancy().UnderReplicated == 0, "each shard has three working voters again");
        await cluster[2].KillAsync();
        await Claim.WithinAsync(5, () => TakesWritesAsync(cluster[0]), "all shards take writes");
    }

    private static async Task<bool> TakesWritesAsync(WholeNode node)
    {
        await Claim.PassAsync(1);
        var answers = await Task.WhenAll(Enumerable.Range(0, 60).Select(key => node.Gateway.PutAsync($"small{key}", "v").AsTask()));
        return answers.All(static answer => answer.Result.Code == ResultCode.Ok);
    }

    /// <summary>Writes until twelve shards have refused for some seconds. Returns how many keys they have taken.</summary>
    private static async Task<(SimulatedCluster Cluster, int Keys)> FillAsync(string zones)
    {
        // As on a real disk, the records take most of the space, and the log and the events for watches little.
        var cluster = await StartAsync(zones, shards: 12, change: static options => options with
        {
            Replica = options.Replica with { SnapshotLogBytes = 64 << 10, EventBytes = 32 << 10 },
        });
        Array.ForEach(cluster.Nodes(), static node => node.Host.Disk.CapacityBytes = DiskBytes);
        var keys = 0;
        for (var refusals = 0; refusals < 10; await Claim.PassAsync(refusals == 0 ? 0.02 : 0.5))
        {
            var isTaken = (await cluster[0].Gateway.PutAsync($"k{keys}", Value)).Result.Code == ResultCode.Ok;
            (keys, refusals) = isTaken ? (keys + 1, 0) : (keys, refusals + 1);
        }

        return (cluster, keys);
    }
}
