using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Clusters.SlotShares;

namespace Flotilla.Node.Tests;

/// <summary>Shards are added and removed while clients read and write.</summary>
public sealed class ShardLifeTests
{
    private static readonly ShardId Fourth = new(4);
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(1);

    [SimulatedFact, Slow]
    public async Task A_removal_that_was_answered_outlasts_the_power_of_all_nodes()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 2);
        WholeNode[] nodes = [.. cluster.Running.Select(node => cluster[node])];
        await cluster[cluster.LeaderOf(new ShardId(2))].RemoveShardAsync(2);
        await Task.WhenAll(nodes.Select(static node => node.KillAsync(losesPower: true)));
        await Task.WhenAll(nodes.Select(static node => node.StartAsync()));
        await cluster.HaveSharesAsync(1 + Shrinking, 1);
    }

    [SimulatedFact(Seeds = "1"), Slow, Trait("Hazard", "39")]
    public async Task A_fourth_shard_takes_its_share_of_the_slots_under_writes_and_gives_it_back()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await cluster[0].StoreKeysAsync(300);
        await using var writers = new Writers(cluster[0].Gateway, cluster[1].Gateway, cluster[2].Gateway) { Pause = Timeout / 10 };
        var added = await cluster[1].Changes.AddShardAsync(Fourth, cluster[2].Http);
        Assert.Equal((ChangeCode.Done, "joining", SimulatedCluster.Id(2)), (added.Code, added.State, added.Node));
        await Claim.WithinAsync(0.02, () => cluster.Running.All(i => cluster[i].StatusOf(4) is not null), "all hear of it with one sync");
        await cluster.HaveSharesAsync(Growing, 1, 2, 3, 4);
        Assert.Equal(3, cluster[0].StatusOf(4)!.Voters.Count);
        await IsRefusedAsync("exists already");
        await cluster[2].HasKeysAsync(300);

        var removed = await cluster[0].Changes.RemoveShardAsync(Fourth, Timeout);
        Assert.Equal((ChangeCode.Done, "leaving"), (removed.Code, removed.State));
        await cluster.HaveSharesAsync(Shrinking, 1, 2, 3);
        await IsRefusedAsync("can't be reused");
        await writers.CheckAsync(cluster[2].Gateway);
        Assert.Empty(writers.Failures);
        await cluster[2].HasKeysAsync(300);

        async Task IsRefusedAsync(string why)
        {
            var again = await cluster[0].Changes.AddShardAsync(Fourth, address: null);
            Assert.Equal(ChangeCode.Refused, again.Code);
            Assert.Contains(why, again.Detail, StringComparison.Ordinal);
        }
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(false), InlineData(true), Trait("Hazard", "39"), Trait("Hazard", "40")]
    public async Task Three_shards_grow_to_six_and_shrink_to_two_and_no_client_notices_even_if_leaders_are_killed(bool kills)
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        var (process, router) = await cluster.StartRouterAsync();
        var gateway = WholeNode.In(process, router.Gateway);
        await cluster[0].StoreKeysAsync(300);
        await gateway.WriteAsync("first", "1");
        var (random, owners, shards) = (cluster.World.Random, new SlotOwners(), new List<int> { 1, 2, 3 });
        await using var sampler = new Repeated(1, 0.05, _ => owners.SampleAsync(cluster[random.Next(3)], random.Next(1, 7)));
        await using var writers = new Writers(gateway) { Pause = Timeout / 10 };
        foreach (var shard in new[] { 4, 5, 6, 6, 5, 4, 3 })
        {
            var (slots, leaves) = (cluster[0].StatusOf(shard).SlotCount(), shards.Remove(shard));
            await (leaves ? cluster[0].RemoveShardAsync(shard) : cluster[0].AddShardAsync(shard));
            shards.AddRange(leaves ? [] : [shard]);
            if (kills && shard is (4 or 5))
            {
                await Claim.WithinAsync(Growing, () => cluster[0].StatusOf(shard).SlotCount() != slots, "some slots have moved");
                var leader = cluster[cluster.LeaderOf(new ShardId(shard == 4 ? shard : 1))];
                await leader.KillAsync();
                await writers.MoreAsync(80, stall: 1);
                await leader.StartAsync();
            }

            await cluster.HaveSharesAsync(leaves ? Shrinking : Growing, [.. shards]);
        }

        await writers.CheckAsync(gateway);
        Assert.Empty(writers.Failures);
        Assert.InRange(writers.Longest.TotalSeconds, 0, kills ? 1.5 : 0.1);
        Assert.InRange(owners.Moved, Slot.Count / 3, Slot.Count);
        await cluster[1].HasKeysAsync(300);
        await Claim.WithinAsync(
            0.06,
            () => cluster.Running.SelectMany(i => cluster[i].Gateway.Status.Local).Where(static replica => replica.Shard.Value <= 2)
                .CountBy(static replica => (replica.Shard, replica.LastApplied, replica.Keys, replica.Bytes)).All(static n => n.Value == 3),
            "all replicas have applied the same");
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_shard_that_was_born_late_is_there_after_all_nodes_were_down()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster[0].AddShardAsync(7);
        await cluster.HaveSharesAsync(Growing, 1, 7);
        await cluster[1].Gateway.WriteAsync("k", "v");
        await Task.WhenAll(Enumerable.Range(0, 3).Select(i => cluster[i].KillAsync()));
        await Task.WhenAll(Enumerable.Range(0, 3).Select(i => cluster[i].StartAsync()));
        await cluster.HaveSharesAsync(1, 1, 7);
        Assert.Equal("v", await cluster[2].Gateway.ReadAsync("k"));
        Assert.Single((await cluster[0].Gateway.ScanAsync(new ScanRequest(default, default, 100, 1 << 20), CallOptions.Default)).Records);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_last_active_shard_stays_and_unknown_ones_are_named()
    {
        var changes = (await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1))[0].Changes;
        var last = await changes.RemoveShardAsync(new ShardId(1), Timeout);
        Assert.Equal(ChangeCode.Refused, last.Code);
        Assert.Contains("last active shard", last.Detail, StringComparison.Ordinal);
        Assert.Equal(ChangeCode.Unknown, (await changes.RemoveShardAsync(new ShardId(9), Timeout)).Code);
        var nowhere = await changes.AddShardAsync(new ShardId(2), new Contracts.HostPort("127.0.0.1", 1));
        Assert.Equal(ChangeCode.Unknown, nowhere.Code);
        Assert.Contains("n1 (HTTP", nowhere.Detail, StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Nodes_that_are_added_at_one_moment_bring_the_shards_that_they_are_told_to()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 2);
        await cluster[0].StoreKeysAsync(100);

        // The two nodes may choose the same numbers at first. Then one of each two shards retires, and another one replaces it.
        var added = Enumerable.Range(0, 2).Select(_ => cluster[cluster.Add(contact: 0, o => o with { ShardsPerNode = 2 })]).ToArray();
        await Task.WhenAll(added.Select(static node => node.StartAsync()));
        await Claim.WithinAsync(12, () => cluster[0].Gateway.Status.Shards.Count(static s => s.SlotCount() > 0) == 6, "six have slots");
        int[] shards = [.. cluster[0].Gateway.Status.Shards.Where(static s => s.SlotCount() > 0).Select(static s => s.Shard.Value)];
        await cluster.HaveSharesAsync(Shrinking, shards);
        await added[0].HasKeysAsync(100);

        // A node adds its shards once: not again after a restart, nor after an operator has removed one.
        var born = cluster.Log.Count(2406);
        await cluster[0].RemoveShardAsync(shards[^1]);
        await cluster.HaveSharesAsync(Shrinking, shards[..^1]);
        foreach (var node in added)
        {
            await node.StopAsync();
            await node.StartAsync();
        }

        await Claim.ThroughoutAsync(5, () => cluster.Log.Count(2406) == born, "no shard is born");
        await cluster.HaveSharesAsync(0, shards[..^1]);
    }
}
