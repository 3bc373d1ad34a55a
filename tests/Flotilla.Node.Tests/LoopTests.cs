using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests;

/// <summary>
/// The loops of a node, and the disk that they wait for. After 17 quick syncs a loop syncs the log itself. If that hangs, the watchdog
/// continues the loop on another thread after 20 ms.
/// </summary>
public sealed class LoopTests
{
    [SimulatedFact]
    public async Task A_leader_whose_disk_hangs_under_its_loop_hands_over_and_serves_on()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (node, second, _) = cluster.Roles();
        await WriteAsync(node, times: 40);
        node.Host.DiskHangs = true;

        // The node still gets and sends messages. The two others are a majority without its disk. It hands over after a second.
        await node.Gateway.WriteAsync("k", "meanwhile").TakesAtMost(0.05);
        Assert.Equal("meanwhile", await node.Gateway.ReadAsync("k"));
        await Claim.WithinAsync(
            1.5, () => node.Gateway.Status.Shards[0].Leader is { IsNone: false } next && next != node.Options.NodeId, "it hands over");
        await node.Gateway.WriteAsync("k", "after").TakesAtMost(0.05);
        Assert.Equal("after", await node.Gateway.ReadAsync("k"));

        // Now a majority needs that disk.
        node.Host.DiskHangs = false;
        await second.KillAsync();
        Assert.Equal("after", await node.Gateway.ReadAsync("k"));
        await node.Gateway.WriteAsync("k", "last");
    }

    [SimulatedTheory, Trait("Hazard", "12"), Trait("Hazard", "13")]
    [InlineData(ShardMode.Raft, false), InlineData(ShardMode.Raft, true)]
    [InlineData(ShardMode.Async, false), InlineData(ShardMode.Async, true)]
    public async Task A_node_by_itself_serves_reads_but_answers_a_write_only_once_its_disk_has_it(ShardMode mode, bool loopSyncs)
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, change: options => options with { Mode = mode });
        var node = cluster[0];
        await WriteAsync(node, times: loopSyncs ? 40 : 1);
        node.Host.DiskHangs = true;
        var write = node.Gateway.WriteAsync(mode == ShardMode.Raft ? "k" : "other", "new");
        await Claim.PassAsync(0.001);
        var began = cluster.World.Now;
        Assert.Equal("old", await node.Gateway.ReadAsync("k"));
        Assert.InRange((cluster.World.Now - began).TotalMilliseconds, loopSyncs ? 15 : 0, loopSyncs ? 21 : 1);
        await Claim.ThroughoutAsync(3, () => !write.IsCompleted, "the write waits");

        node.Host.DiskHangs = false;
        await write.TakesAtMost(0.01);
        await node.KillAsync(losesPower: true);
        await node.StartAsync();
        Assert.Equal("new", await node.Gateway.ReadAsync(mode == ShardMode.Raft ? "k" : "other"));
    }

    [SimulatedFact, Trait("Hazard", "12")]
    public async Task Followers_acknowledge_a_write_only_once_their_disks_have_it()
    {
        var (leader, second, third) = (await SimulatedCluster.StartAsync(3, shards: 1)).Roles();
        await WriteAsync(leader, times: 1);
        second.Host.DiskHangs = third.Host.DiskHangs = true;
        var write = leader.Gateway.WriteAsync("k", "new");
        await Claim.ThroughoutAsync(0.2, () => !write.IsCompleted, "the write waits");
        third.Host.DiskHangs = false;
        await write.TakesAtMost(0.01);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Several_loops_share_one_log_and_lose_nothing_in_a_crash()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 7, change: static options => options with { Loops = 3 });
        await using var writers = new Writers(cluster[1].Gateway, cluster[2].Gateway);
        await writers.MoreAsync(100);
        await cluster[0].KillAsync(losesPower: true);
        await writers.MoreAsync(50, stall: 1);

        // Another number of loops gives each shard another one.
        cluster.Change(0, static options => options with { Loops = 2 });
        await cluster[0].StartAsync();
        await writers.MoreAsync(100);
        await cluster[1].StopAsync();
        await writers.CheckAsync(cluster[0].Gateway);
        await cluster[0].Gateway.WriteKeysAsync(30, "with its vote");
    }

    [SimulatedFact]
    public async Task Redis_connections_that_move_between_loops_keep_their_pipelines_transactions_and_blocking_commands()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 4, change: static options => options with { Loops = 2 });
        using var worker = await cluster.RedisToAsync(0);
        using var producer = await cluster.RedisToAsync(0);

        // The databases are on both loops. The number of PINGs varies, so that the moves fall between different requests.
        for (var database = 1; database < 16; database++)
        {
            foreach (var client in (RedisConnection[])[worker, producer])
            {
                Assert.Equal("+OK", await client.CallAsync("SELECT", $"{database}"));
                for (var i = 0; i < database % 4; i++)
                {
                    Assert.Equal("+PONG", await client.CallAsync("PING"));
                }
            }

            await worker.WriteAsync("INCR n\r\nBLPOP jobs 0\r\nINCR");
            Assert.Equal(":1", await worker.ReadAsync());
            Assert.Equal("+OK", await producer.CallAsync("MULTI"));
            Assert.Equal("+QUEUED", await producer.CallAsync("RPUSH", "jobs", "a"));
            Assert.Equal("*[:1]", await producer.CallAsync("EXEC"));
            Assert.Equal("*[$jobs $a]", await worker.ReadAsync());
            await worker.WriteAsync(" n\r\n");
            Assert.Equal(":2", await worker.ReadAsync());
            Assert.Equal("$2", await producer.CallAsync("GET", "n"));
        }
    }

    private static async Task WriteAsync(WholeNode node, int times)
    {
        for (var i = 0; i < times; i++)
        {
            await node.Gateway.WriteAsync("k", "old");
        }
    }
}
