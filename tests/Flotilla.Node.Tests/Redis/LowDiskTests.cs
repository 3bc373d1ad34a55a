using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests.Redis;

/// <summary>A low disk refuses Redis commands by their effect.</summary>
public sealed class LowDiskTests
{
    private const string Release = "return(redis.call('get',KEYS[1])==ARGV[1])and(redis.call('del',KEYS[1]))";
    private const string Grow = "redis.pcall('set','new','v')redis.call('del','jobs')";

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "16")]
    public async Task Commands_that_add_nothing_work_also_between_refused_ones()
    {
        using var client = await OnLowDiskAsync();
        Assert.Equal(
            "-OOM $1 $4 -OOM *[$2 $3] -OOM :1 -OOM :2 -OOM *[:50] $3 :0",
            await CallAsync(
                client, "RPUSH jobs 5", "LPOP jobs", "RPOPLPUSH jobs active", "SORT jobs STORE sorted", "SORT jobs",
                "XGROUP CREATE stream other 0", "XGROUP DESTROY stream group", "INCR new", "INCR n", "BITFIELD n SET u8 80 1",
                "BITFIELD n GET u8 0", "BRPOPLPUSH jobs active 0", "EXISTS new sorted"));
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "16")]
    public async Task A_script_finishes_unless_its_first_write_needs_space()
    {
        using var client = await OnLowDiskAsync();
        Assert.Matches("^-OOM the disk of node n1 is nearly full", await client.CallAsync("EVAL", Grow, "0"));
        Assert.Equal("+OK +QUEUED +QUEUED -OOM :4", await CallAsync(client, "MULTI", "LPOP jobs", $"EVAL {Grow} 0", "EXEC", "LLEN jobs"));
        Assert.Equal("-OOM $1", await CallAsync(client, "EVAL redis.call('rpush','jobs',redis.call('incr','n')) 0", "GET n"));
        Assert.Equal(":1", await CallAsync(client, "EVAL redis.call('lset','jobs',1,'gone')return(redis.call('lrem','jobs',0,'gone')) 0"));

        var sha = (await client.CallAsync("SCRIPT", "LOAD", Release))![1..];
        Assert.Equal(
            "_ -OOM :1 -OOM :1 :0",
            await CallAsync(
                client, $"EVALSHA {sha} 1 lock other", $"EVAL {Grow} 0", $"EVALSHA {sha} 1 lock me", "SET new v",
                "EVAL redis.call('del','jobs')return(redis.call('rpush','events','drained')) 0", "EXISTS lock new jobs"));
        Assert.Equal("+OK", await client.CallAsync("EVAL", "#!lua flags=allow-oom\nreturn redis.call('set', 'new', 'v')", "0"));
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "16")]
    public async Task Scripts_leave_the_last_free_space_to_deletes()
    {
        using var client = await OnLowDiskAsync(percentOfReserve: 65);
        Assert.Equal(
            "-OOM -OOM :1 :0",
            await CallAsync(
                client, "EVAL redis.call('del','new')redis.call('set','new','v') 0", "EVAL redis.call('hincrby','new','f',-1) 0",
                "EVAL redis.call('del','jobs')return(redis.call('rpush','log','x')) 0", "EXISTS new jobs"));
        Assert.Matches("^-OOM ", await client.CallAsync("EVAL", "#!lua flags=allow-oom\nreturn redis.call('set', 'new', 'v')", "0"));
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "16")]
    public async Task A_counter_counts_on_although_it_is_not_in_memory()
    {
        var cluster = await SimulatedCluster.StartAsync(
            1, shards: 1, change: static options => options with { Replica = options.Replica with { MaxCacheBytes = 20_000 } });
        using var client = await cluster.RedisToAsync(0);
        Assert.Equal("+OK", await CallAsync(client, "MSET m 1 n 1 o 1"));
        await cluster[0].Gateway.WriteKeysAsync(200, new string('x', 2000), "filler");
        await LowerDiskAsync(cluster, percentOfReserve: 90);

        Assert.Equal(":2", await CallAsync(client, "INCR m"));
        Assert.Equal(":2 -OOM :0 :3 :0", await CallAsync(client, "INCR n", "INCR new", "DECR o", "INCR n", "EXISTS new"));
    }

    private static async Task<RedisConnection> OnLowDiskAsync(int percentOfReserve = 90)
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        var client = await cluster.RedisToAsync(0);
        Assert.Equal(
            "+OK :4 +OK +OK",
            await CallAsync(client, "SELECT 1", "RPUSH jobs 1 2 3 4", "MSET lock me n 1", "XGROUP CREATE stream group 0 MKSTREAM"));
        await LowerDiskAsync(cluster, percentOfReserve);
        return client;
    }

    private static async Task LowerDiskAsync(SimulatedCluster cluster, int percentOfReserve)
    {
        cluster[0].Host.Disk.FreeBytes = cluster[0].Options.DiskReserveBytes * percentOfReserve / 100;
        await Claim.WithinAsync(1.1, () => cluster[0].Warns(), "the disk is low");
    }
}
