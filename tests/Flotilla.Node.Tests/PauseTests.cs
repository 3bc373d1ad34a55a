using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;

namespace Flotilla.Node.Tests;

/// <summary>A node says when it has paused, and a leader outlasts a pause in which nobody has replaced it.</summary>
public sealed class PauseTests
{
    private const int Paused = 2014;
    private const int RoleChanged = 2200;
    private const int SteppedDown = 2216;

    private static readonly ShardId Shard = new(1);

    [SimulatedFact(Seeds = "1")]
    public async Task A_leader_logs_a_long_pause_once_and_a_short_one_not_at_all()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster[cluster.LeaderOf(Shard)];
        await PauseAsync(leader, ms: 150);
        Assert.Equal(0, cluster.Log.Count(Paused));

        await PauseAsync(leader, ms: 890);
        Assert.Equal(1, cluster.Log.Count(Paused));
        Assert.True(cluster.Log.Has(Paused, "has paused for 8"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_pause_that_can_cost_the_leadership_is_logged_right_after_a_shorter_one()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster[cluster.LeaderOf(Shard)];
        await PauseAsync(leader, ms: 255);
        await PauseAsync(leader, ms: 390);
        Assert.Equal(2, cluster.Log.Count(Paused));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_follower_notices_a_pause_that_begins_while_its_loop_waits_for_the_disk()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var follower = cluster[(cluster.LeaderOf(Shard) + 1) % 3];

        // A loop waits only for a disk that has been quick.
        await WriteAsync(cluster, times: 40);
        follower.Host.DiskTime = TimeSpan.FromMilliseconds(15);
        await WriteAsync(cluster, times: 1);
        await PauseAsync(follower, ms: 250);
        Assert.True(cluster.Log.Has(Paused, "has paused for 25"));
    }

    [SimulatedFact, Slow]
    public async Task Where_all_nodes_are_late_a_leader_outlasts_a_pause_of_several_times_that_lag()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster[cluster.LeaderOf(Shard)];
        for (var node = 0; node < 3; node++)
        {
            cluster[node].Host.LoopLag = TimeSpan.FromMilliseconds(100);
        }

        await WriteAsync(cluster, times: 20);
        var changes = cluster.Log.Count(RoleChanged);
        await PauseAsync(leader, ms: 700);
        Assert.Equal(changes, cluster.Log.Count(RoleChanged));
    }

    [SimulatedFact]
    public async Task A_leader_does_not_take_its_own_pause_for_the_silence_of_its_only_follower()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster.LeaderOf(Shard);
        cluster.Isolate((leader + 1) % 3);
        await Claim.PassAsync(1);

        await PauseAsync(cluster[leader], ms: 400);
        Assert.Equal(0, cluster.Log.Count(SteppedDown));

        cluster.Isolate((leader + 2) % 3);
        await Claim.PassAsync(1);
        Assert.True(cluster.Log.Has(SteppedDown, "because no majority answers it"));
    }

    [SimulatedFact]
    public async Task A_leader_names_its_disk_if_it_hands_over_because_that_hangs()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster.LeaderOf(Shard);
        cluster[leader].Host.DiskHangs = true;

        await WriteAsync(cluster, times: 1);
        await Claim.PassAsync(2);
        Assert.NotEqual(leader, cluster.LeaderOf(Shard));
        Assert.Equal(1, cluster.Log.Count(SteppedDown));
        Assert.True(cluster.Log.Has(SteppedDown, "because its disk does not answer"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_leader_names_its_disk_if_that_hangs_and_nobody_can_take_over()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var redis = await cluster.RedisToAsync(cluster.LeaderOf(Shard));
        foreach (var node in cluster.Nodes())
        {
            node.Host.DiskHangs = true;
        }

        _ = await redis.CallAsync("SET", "k", "v");
        Assert.True(cluster.Log.Has(SteppedDown, "because its disk does not answer"));
    }

    private static async Task WriteAsync(SimulatedCluster cluster, int times)
    {
        var redis = await cluster.RedisToAsync(cluster.LeaderOf(Shard));
        for (var write = 0; write < times; write++)
        {
            _ = await redis.CallAsync("SET", "k", "v");
        }
    }

    private static async Task PauseAsync(WholeNode node, int ms)
    {
        node.Process.IsFrozen = true;
        await Machine.Current.Delay(ms);
        node.Process.IsFrozen = false;
        await Claim.PassAsync(1);
    }
}
