using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards;
using Flotilla.Topology;

namespace Flotilla.Node.Tests;

/// <summary>The loops of a node, and the disk that they wait for.</summary>
public sealed class LoopTests
{
    private static readonly ShardId Shard = new(1);

    [Fact]
    public async Task A_leader_whose_disk_hangs_under_its_loop_hands_over_and_serves_on()
    {
        await using var cluster = TestCluster.Make(3, shards: 1);
        var disks = new TrickyDisk[3];
        foreach (var node in Enumerable.Range(0, 3))
        {
            await cluster.StartNodeAsync(node, inner => disks[node] = new TrickyDisk(inner) { IsInstant = true });
        }

        await cluster.VotersAsync();
        var leader = await cluster.LeaderAsync(Shard);
        var (gateway, disk) = (cluster[leader].Gateway, disks[leader]);
        try
        {
            disk.HoldSyncs(ofLoops: true);
            await Eventually.IsTrueAsync(
                async () =>
                {
                    await gateway.PutSurelyAsync("k", "before");
                    return disk.IsHolding;
                },
                "a loop syncs the log");

            // The node still gets and sends messages. The two others are a majority without its disk, and serve its reads.
            await gateway.PutSurelyAsync("k", "meanwhile");
            Assert.Equal("meanwhile", await gateway.ReadSurelyAsync("k"));
            await Eventually.IsTrueAsync(
                () => gateway.View.Shards[0].Leader is { IsNone: false } next && next != TestCluster.Id(leader),
                "the node hands over, and hears of the next leader");
            await gateway.PutSurelyAsync("k", "after");
            Assert.Equal("after", await gateway.ReadSurelyAsync("k"));
            Assert.True(disk.IsHolding);
        }
        finally
        {
            disk.ReleaseSyncs();
        }

        // Now a majority needs that disk.
        await cluster.KillAsync((leader + 1) % 3);
        Assert.Equal("after", await gateway.ReadSurelyAsync("k"));
        await gateway.PutSurelyAsync("k", "last");
    }

    [Fact]
    public async Task A_node_by_itself_serves_reads_but_answers_no_write_while_its_loop_waits_for_the_disk()
    {
        await using var cluster = TestCluster.Make(1, shards: 1);
        TrickyDisk disk = null!;
        await cluster.StartNodeAsync(0, inner => disk = new TrickyDisk(inner) { IsInstant = true });
        var (gateway, written) = (cluster[0].Gateway, 0);
        await gateway.PutSurelyAsync("k", "0");
        Task<Answer> write = null!;
        try
        {
            disk.HoldSyncs(ofLoops: true);
            while (!disk.IsHolding)
            {
                write = gateway.PutAsync("k", $"{++written}", new CallOptions(true, false, 60_000)).AsTask();
                await Eventually.IsTrueAsync(() => write.IsCompleted || disk.IsHolding, "the write is synced, or its sync hangs");
            }

            Assert.Equal($"{written - 1}", await gateway.ReadSurelyAsync("k"));
            Assert.False(write.IsCompleted);
        }
        finally
        {
            disk.ReleaseSyncs();
        }

        Assert.Equal(ResultCode.Ok, (await write).Result.Code);
    }

    [Fact]
    public async Task Several_loops_share_one_log_and_lose_nothing_in_a_crash()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 7, change: static options => options with { Loops = 3 });
        await using (var writers = new Writers(cluster[1].Gateway, cluster[2].Gateway))
        {
            await writers.MoreAsync(500);
            await cluster.KillAsync(0);
            await writers.MoreAsync(200);

            // Another number of loops gives each shard another one.
            cluster.Change(0, static options => options with { Loops = 2 });
            await cluster.StartNodeAsync(0);
            await writers.MoreAsync(500);
            await writers.CheckAsync(cluster[0].Gateway);
        }

        await cluster.StopAsync(1);
        await cluster[0].Gateway.PutSurelyAsync("k", "with its vote");
    }
}
