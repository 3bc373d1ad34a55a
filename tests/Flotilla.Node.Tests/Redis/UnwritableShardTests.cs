using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using static Flotilla.Node.Tests.Redis.TrackingClient;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Caches and watches learn of it when a record expires in a shard that can read, but not write.</summary>
public sealed class UnwritableShardTests
{
    [SimulatedFact]
    public async Task With_full_disks_an_expiry_flushes_the_caches_until_the_shard_writes_again()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (process, router) = await cluster.StartRouterAsync();
        await using var atRouter = await WatchLog.OpenAsync(WholeNode.In(process, router.Watches));
        using var client = await CacheExpiringKeyAsync(cluster, seconds: 10);
        SetFreeSpace(cluster, bytes: 0);
        Assert.Equal("", await client.InvalidatedAsync(seconds: 9));
        Assert.Empty(atRouter.Overdue);

        Assert.Equal(Flush, await client.InvalidatedAsync(seconds: 3.5));
        Assert.Equal("_ !other", await client.ExchangeAsync("GET other"));
        Assert.Equal("", await client.InvalidatedAsync(seconds: 2));
        Assert.Equal([new ShardId(1)], atRouter.Overdue);

        SetFreeSpace(cluster, bytes: 100L << 30);
        Assert.Equal(Flush, await client.InvalidatedAsync(seconds: 5));
        Assert.Equal("_ _", await client.ExchangeAsync("GET session, GET other"));
        Assert.Empty(atRouter.Overdue);
    }

    [SimulatedFact]
    public async Task In_mode_sync_with_a_dead_member_an_expired_key_does_not_stay_cached()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster[0].SwitchAsync(ShardMode.Sync);
        using var client = await CacheExpiringKeyAsync(cluster, seconds: 4);
        await cluster[cluster.LeaderOf(new ShardId(1)) == 2 ? 0 : 2].KillAsync();
        Assert.Matches($"!session|{Flush}", await client.InvalidatedAsync(seconds: 6.5));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Expiries_in_a_shard_that_writes_flush_no_cache()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        using var client = await CacheExpiringKeyAsync(cluster, seconds: 30);
        Assert.Equal("!session", await client.InvalidatedAsync(seconds: 40));
    }

    // Returns half a second after the key was written.
    private static async Task<RedisConnection> CacheExpiringKeyAsync(SimulatedCluster cluster, int seconds)
    {
        var client = await cluster.TrackAsync(1);
        Assert.Equal("+OK", await client.ExchangeAsync($"SET session valid EX {seconds}"));
        await Claim.PassAsync(0.5);
        Assert.Equal("$valid", await client.ExchangeAsync("GET session"));
        return client;
    }

    private static void SetFreeSpace(SimulatedCluster cluster, long bytes)
    {
        foreach (var disk in cluster.Nodes().Select(static node => node.Host.Disk))
        {
            disk.CapacityBytes = disk.UsedBytes + bytes;
        }
    }
}
