using System.Net;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests;

/// <summary>A backup never holds half a transaction.</summary>
public sealed class BackupSnapshotTests
{
    [SimulatedTheory(Seeds = "1"), InlineData(ShardMode.Raft), InlineData(ShardMode.Sync), InlineData(ShardMode.Chain)]
    public async Task Transfers_wait_only_for_a_moment_and_another_node_replaces_one_that_dies(ShardMode mode)
    {
        var cluster = await StartAsync();
        await cluster[0].SwitchAsync(mode);
        var creating = AfterAsync(0.05, cluster.HttpTo(2).CreateSnapshotAsync);
        Assert.InRange((await cluster[0].TransferDuringAsync(Claim.PassAsync(0.2))).TotalMilliseconds, 0, 150);
        Assert.True(creating.IsCompleted);
        await cluster[2].KillAsync();
        await cluster.RestoreAsync(await creating);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Backup_snapshots_are_whole_while_a_shard_comes_and_goes()
    {
        var cluster = await StartAsync();
        using var http = cluster.HttpTo(1);
        await cluster[0].AddShardAsync(4);
        await BackUpDuringAsync(cluster.HaveSharesAsync(SlotShares.Growing, 1, 2, 3, 4));
        var early = await http.CreateSnapshotAsync();
        await cluster[0].RemoveShardAsync(1);
        await BackUpDuringAsync(cluster.HaveSharesAsync(SlotShares.Growing, 2, 3, 4));
        await cluster.RestoreAsync(early);

        async Task BackUpDuringAsync(Task moves)
        {
            var transfers = cluster[0].TransferDuringAsync(moves, clients: 1);
            while (!transfers.IsCompleted)
            {
                await cluster.RestoreAsync(await AfterAsync(0.1, http.CreateSnapshotAsync));
            }

            await transfers;
        }
    }

    // The router reaches only followers, so its holds have no effect.
    [SimulatedFact(Seeds = "1..6"), Trait("Hazard", "84")]
    public async Task A_backup_snapshot_is_whole_or_refused_if_transactions_do_not_pause()
    {
        var cluster = await StartAsync();
        foreach (var shard in cluster[0].Gateway.Status.Shards)
        {
            await cluster[0].Changes.TransferAsync(shard.Shard, SimulatedCluster.Id(0), MembershipSteps.ChangeTimeout).IsDoneAsync();
        }

        var (process, router) = await cluster.StartRouterAsync();
        using var http = SimulatedCluster.HttpTo(router.Http);
        await cluster.RestoreAsync(await http.CreateSnapshotAsync());
        cluster.World.Network.Partition(process.Host, cluster[0].Host);
        for (var round = 0; round < 4; round++)
        {
            var creating = http.CreateSnapshotAsync();
            await cluster[0].TransferDuringAsync(Claim.PassAsync(0.4), clients: 1);
            await cluster.RestoreAsync(await creating);
        }
    }

    [SimulatedTheory(Seeds = "1"), InlineData(ShardMode.Quorum), InlineData(ShardMode.Async)]
    public async Task A_backup_snapshot_has_the_writes_of_a_register_epoch(ShardMode mode)
    {
        var cluster = await StartAsync();
        await cluster[0].SwitchAsync(mode, seconds: 3);
        await cluster[1].Gateway.WriteAsync(cluster[0].AccountIn(1), "5");
        await cluster[2].Gateway.WriteAsync(cluster[0].AccountIn(2), "-5");
        Assert.Equal(5, (await cluster.RestoreAsync(await cluster.HttpTo(0).CreateSnapshotAsync()))[cluster[0].AccountIn(1)]);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Backup_snapshots_are_few_and_live_while_they_are_read_or_renewed_at_any_node()
    {
        var cluster = await StartAsync();
        using var http = cluster.HttpTo(0);
        var snapshots = await Task.WhenAll(Enumerable.Range(0, 4).Select(_ => http.CreateSnapshotAsync()));
        Assert.Equal(HttpStatusCode.TooManyRequests, (await http.PostAsync("/backup", null)).StatusCode);
        await AfterAsync(20, () => cluster.BalancesAsync(0, $"/backup?shard=1&view={snapshots[0].View}"));
        await http.PostAsync($"/backup?view={snapshots[1].View}", null);
        await AfterAsync(20, () => cluster.RestoreAsync(snapshots[0]));
        await cluster.RestoreAsync(snapshots[1]);
        await Claim.PassAsync(0.01);
        foreach (var snapshot in snapshots)
        {
            Assert.Equal(HttpStatusCode.NotFound, (await http.GetAsync($"/backup?shard=1&view={snapshot.View}&node=n2")).StatusCode);
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_shard_without_a_backup_snapshot_has_the_acknowledged_transfers_and_its_node_warns()
    {
        var cluster = await StartAsync();
        await Claim.PassAsync(0.2);
        Array.ForEach(cluster.Nodes(), static node => node.Host.DiskTime = TimeSpan.FromMilliseconds(20));
        await cluster[0].Gateway.TransferAsync(cluster[0].AccountIn(1), cluster[0].AccountIn(2), 5);
        Assert.Equal(5, (await cluster.BalancesAsync(cluster.LeaderOf(new ShardId(2)), "/backup?shard=2")).Values.Sum());
        Assert.True(cluster.Log.Has(1043, "may hold half a transaction"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_backup_snapshot_needs_no_log_entry()
    {
        var cluster = await StartAsync();
        await Claim.PassAsync(3);
        var applied = cluster[0].Applied().ToArray();
        await cluster.RestoreAsync(await cluster.HttpTo(0).CreateSnapshotAsync());
        await Claim.PassAsync(0.2);
        Assert.Equal(applied, cluster[0].Applied());
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_holds_of_a_process_that_dies_end_by_themselves()
    {
        var cluster = await StartAsync();
        await Claim.PassAsync(0.1);
        cluster.World.Network.Latency = TimeSpan.FromMilliseconds(10);
        var creating = cluster.HttpTo(2).PostAsync("/backup", null);
        await Claim.PassAsync(0.11);
        await cluster[2].KillAsync();
        await Assert.ThrowsAnyAsync<HttpRequestException>(() => creating);
        Assert.InRange((await cluster[0].TransferDuringAsync(Claim.PassAsync(1))).TotalSeconds, 1, 2);
    }

    private static async Task<SimulatedCluster> StartAsync()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await cluster[0].TouchAllAsync();
        return cluster;
    }

    private static async Task<T> AfterAsync<T>(double seconds, Func<Task<T>> step)
    {
        await Claim.PassAsync(seconds);
        return await step();
    }
}
