using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Quotas.QuotaSteps;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests.Quotas;

/// <summary>Quotas that evict, on whole nodes.</summary>
public sealed class EvictionTests
{
    private static readonly string Value = new('x', 100);

    [SimulatedTheory, Slow, InlineData(false), InlineData(true), Trait("Hazard", "100")]
    public async Task A_cache_takes_ten_times_its_quota_and_nothing_else_goes(bool isOnDisk)
    {
        var cluster = await SimulatedCluster.StartAsync(3, change: isOnDisk ? WithSmallCache : null);
        await cluster[0].Gateway.WriteKeysAsync(50, Value, "cache/sessions/");
        await cluster[0].Gateway.WriteKeysAsync(50, Value, "locks/");
        await cluster.SetQuotaAsync("cache/sessions/", 1 << 20);
        await cluster.SetQuotaAsync("cache/", 30_000, evicts: true);
        for (var round = 0; round < 5; round++)
        {
            await cluster[round % 3].Gateway.WriteKeysAsync(550, Value, $"cache/{round}/");
            Assert.InRange((await cluster.QuotaAsync("cache/")).Bytes, 25_000, 27_000);
        }

        using var client = await cluster.RedisToAsync(0);
        Assert.Equal(100, (await client.CallWordsAsync("KEYS *s/*")).Length);
        var cache = await cluster.QuotaAsync("cache/");
        Assert.Equal((2750, 0), (cache.Keys + cache.Evicted, cache.Refused));
    }

    [SimulatedTheory, Slow, InlineData(0), InlineData(1), Trait("Hazard", "100")]
    public async Task Records_that_are_read_stay_whichever_replica_serves_the_reads(int stepsFromLeader)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster.SetQuotaAsync(Database, 60_000, evicts: true);
        using var reader = await cluster.DatabaseAtAsync((cluster.LeaderOf(new ShardId(1)) + stepsFromLeader) % 3);
        string[] hot = [.. Enumerable.Range(0, 100).Select(static i => $"hot{i}")];
        _ = await reader.CallAsync(["MSET", .. hot.SelectMany(static key => new[] { key, Value })]);
        for (var round = 0; round < 30; round++)
        {
            await cluster[0].Gateway.WriteKeysAsync(60, Value, $"{Database}cold{round}/");
            Assert.Equal(":100", await reader.CallAsync(["TOUCH", .. hot]));
            await Claim.PassAsync(0.15);
        }

        Assert.InRange((await cluster.QuotaAsync(Database)).Evicted, 1400, 1500);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Redis_clients_see_the_limit_the_policy_and_the_evictions_of_their_own_database()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.DatabaseAtAsync(0);
        using var listener = await cluster.RedisToAsync(1);
        _ = await client.CallAsync("CONFIG", "SET", "notify-keyspace-events", "Ege");
        _ = await listener.CallAsync("PSUBSCRIBE", "__keyevent@1__:*");
        _ = await client.CallAsync("EVAL", "for i = 1, 500 do redis.call('rpush', 'list', ('x'):rep(100)) end", "0");
        _ = await client.CallAsync("SET", "new", "1");
        await cluster.SetQuotaAsync(Database, 10_000, evicts: true);

        Assert.Equal("*[$pmessage $__keyevent@1__:* $__keyevent@1__:evicted $list]", await listener.ReadAsync());
        Assert.Equal("*[$maxmemory $10000 $maxmemory-policy $allkeys-lru]", await CallAsync(client, "CONFIG GET maxmemory*"));
        Assert.Equal("*[$new]", await client.CallAsync("KEYS", "*"));
        Assert.Matches("(?s)used_memory:13\\b.*maxmemory:10000\\b.*policy:allkeys-lru.*evicted_keys:1\\b", await client.CallAsync("INFO"));
        _ = await client.CallAsync("SELECT", "2");
        Assert.Matches("(?s)policy:noeviction.*evicted_keys:0\\b", await client.CallAsync("INFO"));
        Assert.All(cluster[0].Gateway.Status.Local, static replica => Assert.InRange(replica.Bytes, 0, 500)); // The pages have gone too.
    }

    [SimulatedFact, Slow, Trait("Hazard", "100")]
    public async Task Scripts_beside_steady_evictions_of_their_database_run_once()
    {
        const string Script = "redis.log(redis.LOG_WARNING, 'runs') return redis.call('incr', 'kept:n')";
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster.SetQuotaAsync(Database + "cache:", 5000, evicts: true);
        using var client = await cluster.DatabaseAtAsync(0);
        var writing = cluster[1].Gateway.WriteKeysAsync(1000, Value, Database + "cache:");
        for (var i = 1; i <= 8; i++)
        {
            Assert.Equal($":{i}", await client.CallAsync("EVAL", Script, "0"));
        }

        await writing;
        Assert.Equal(8, cluster.Log.Count(eventId: 1090));
    }

    [SimulatedFact(Seeds = "1"), Slow, Trait("Hazard", "100")]
    public async Task The_marks_by_which_caches_invalidate_outlast_what_they_invalidate()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, change: WithSmallCache);
        var gateway = cluster[0].Gateway;
        await cluster.SetQuotaAsync("shop/", 20_000, evicts: true);
        await gateway.WriteAsync("shop/hybrid/v2/__fc:t:prices", "a time");
        for (var page = 0; page < 1000; page++)
        {
            await gateway.WriteAsync($"shop/output/page/{{{page}}}", Value);
            await gateway.WriteAsync($"shop/output/tag/all/{{{page}}}", "");
            Assert.NotNull(await gateway.ReadAsync("shop/output/page/{0}"));
        }

        using var client = await cluster.RedisToAsync(0);
        var pages = await client.CallWordsAsync("KEYS shop/output/page/*");
        var marks = await client.CallWordsAsync("KEYS shop/output/tag/*");
        var pagesOfMarks = marks.Select(static mark => mark.Replace("tag/all/", "page/", StringComparison.Ordinal));
        Assert.Empty(pages.Except(pagesOfMarks, StringComparer.Ordinal));
        Assert.InRange(marks.Length, 80, 200);
        Assert.NotNull(await gateway.ReadAsync("shop/hybrid/v2/__fc:t:prices"));
    }

    [SimulatedFact, Trait("Hazard", "100")]
    public async Task A_recovered_shard_does_not_evict_by_its_older_table()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (leader, witness, survivor) = cluster.Roles();
        await cluster.SetQuotaAsync("cache/", 10_000, evicts: true);
        await cluster[0].Gateway.WriteKeysAsync(70, Value, "cache/sessions/");
        await Claim.PassAsync(0.5);
        cluster.World.Network.Partition(leader.Host, survivor.Host);
        _ = await leader.Changes.SetQuotaAsync("cache/sessions/", new Quota("cache/sessions/", 1 << 20, Evicts: false), ChangeTimeout);
        await Claim.WithinAsync(5, () => survivor.Gateway.Status.Quotas.All.Count == 2, "gossip brings the table");
        Assert.Single(survivor.Replicas.Single().Ownership.Quotas.All);
        await Task.WhenAll(leader.KillAsync(), witness.KillAsync());

        var writing = survivor.Gateway.WriteKeysAsync(100, Value, "cache/pages/");
        Assert.Equal(ChangeCode.Done, (await survivor.Changes.RecoverAsync(new ShardId(1), confirmed: true, ChangeTimeout)).Code);
        await writing;
        Assert.Equal(70, (await cluster.QuotaAsync("cache/sessions/")).Keys);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_cache_that_can_evict_nothing_says_so_refuses_at_once_and_holds_up_no_script()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        using var client = await cluster.DatabaseAtAsync(0);
        await cluster[0].Gateway.WriteKeysAsync(20, Value, Database + "__fc:t:");
        _ = await client.CallAsync("SET", "lock", "me");
        await cluster.SetQuotaAsync(Database + "lock", 1000);
        await cluster.SetQuotaAsync(Database, 1000, evicts: true);
        await Claim.WithinAsync(2, () => cluster[0].Warns("finds nothing to evict"), "a warning");

        var began = cluster.World.Now;
        Assert.Matches("^-OOM the quota for database 1 .* has not made room", await client.CallAsync("SET", "new", "1"));
        Assert.Equal(":1", await client.CallAsync("EVAL", "return redis.call('del', 'lock')", "0"));
        Assert.InRange((cluster.World.Now - began).TotalSeconds, 0, 0.1);

        // Clients keep retrying, because a cache may find records to evict later.
        Assert.True((await cluster[0].Gateway.PutAsync(Database + "new", "1")).Result.Reason is Reason.OverQuota { NeedsSpace: false });

        _ = await client.CallAsync("FLUSHDB");
        Assert.Equal("+OK", await client.CallAsync("SET", "new", "1"));
        await Claim.WithinAsync(2, () => !cluster[0].Warns(), "no warning");
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Shards_without_a_share_of_a_cache_warn_of_nothing()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await cluster.SetQuotaAsync(Database, 1000, evicts: true);
        await Claim.ThroughoutAsync(4, () => !cluster.Nodes().Any(static node => node.Warns("evicts")), "no warning");
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "16")]
    public async Task The_last_free_space_of_a_disk_is_not_for_caches_whose_writes_wait_for_more()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        var node = cluster[0];
        await node.Gateway.WriteKeysAsync(200, new string('x', 20_000), "orders/");
        _ = await node.Changes.SnapshotAsync(ShardChoice.All, ChangeTimeout);
        await cluster.SetQuotaAsync("cache/", 1 << 30, evicts: true);
        node.Host.Disk.CapacityBytes = node.Host.Disk.UsedBytes + node.Options.DiskReserveBytes + 4_500_000;
        await Claim.PassAsync(1.5);

        var cached = node.Gateway.WriteAsync("cache/a", Value);
        await node.Gateway.WriteAsync("locks/a", Value);
        await Claim.ThroughoutAsync(0.5, () => !cached.IsCompleted, "the write to the cache waits");
        node.Host.Disk.CapacityBytes += 10 << 20;
        await cached;
    }

    [SimulatedFact(Seeds = "1"), Slow, Trait("Hazard", "16")]
    public async Task A_small_disk_at_a_follower_evicts_before_it_is_low_and_only_once()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (leader, follower, _) = cluster.Roles();
        await cluster.SetQuotaAsync("cache/", 1 << 30, evicts: true);
        await leader.Gateway.WriteKeysAsync(400, new string('x', 20_000), "cache/");
        _ = await leader.Changes.SnapshotAsync(ShardChoice.All, ChangeTimeout);
        await Claim.PassAsync(20);
        follower.Host.Disk.CapacityBytes = follower.Host.Disk.UsedBytes + follower.Options.DiskReserveBytes + (10 << 20);
        await Claim.PassAsync(3);

        var cache = await cluster.QuotaAsync("cache/");
        Assert.InRange(cache.Bytes, 2 << 20, 7 << 20);
        Assert.InRange(cache.DiskLimitBytes!.Value, cache.Bytes, 8 << 20);
        Assert.Contains(cluster.Nodes(), static node => node.Warns("evicts early"));
        await Claim.PassAsync(20);
        Assert.Equal(cache.Evicted, (await cluster.QuotaAsync("cache/")).Evicted);
        Assert.False(follower.Warns("nearly full"));
    }

    [SimulatedFact(Seeds = "1"), Slow, Trait("Hazard", "16")]
    public async Task A_foreign_file_shrinks_a_cache_only_if_the_shard_needs_that_disk_for_its_majority()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (leader, follower, other) = cluster.Roles();
        await cluster.SetQuotaAsync("cache/", 1 << 30, evicts: true);
        await leader.Gateway.WriteKeysAsync(400, new string('x', 20_000), "cache/");
        _ = await leader.Changes.SnapshotAsync(ShardChoice.All, ChangeTimeout);
        await Claim.PassAsync(20);

        FillWithForeignFile(follower);
        await Claim.PassAsync(10);
        Assert.Equal(0, (await cluster.QuotaAsync("cache/")).Evicted);

        FillWithForeignFile(other);
        await Claim.PassAsync(3);
        Assert.InRange((await cluster.QuotaAsync("cache/")).Bytes, 2 << 20, 7 << 20);

        static void FillWithForeignFile(WholeNode node)
        {
            var disk = node.Host.Disk;
            var size = disk.CapacityBytes;
            disk.FreeBytes = node.Options.DiskReserveBytes + (10 << 20);
            disk.ForeignBytes = size - disk.CapacityBytes;
        }
    }

    [SimulatedFact(Seeds = "1,8"), Trait("Hazard", "16")]
    public async Task A_follower_whose_disk_is_suddenly_full_costs_the_cache_nothing()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (leader, follower, _) = cluster.Roles();
        await cluster.SetQuotaAsync("cache/", 1 << 30, evicts: true);
        await leader.Gateway.WriteKeysAsync(200, new string('x', 20_000), "cache/");
        follower.Host.Disk.FreeBytes = 100 << 10;
        await Claim.PassAsync(5);

        // With seed 8 the disk fills while the follower writes a batch that needs a new segment.
        Assert.True(follower.Warns("nearly full"));
        Assert.False(cluster.Log.Has(2021, "was created"));
        Assert.Equal(0, (await cluster.QuotaAsync("cache/")).Evicted);
    }

    [SimulatedTheory(Seeds = "1"), Slow]
    [InlineData("SET")]
    [InlineData("EVAL", "return redis.call('set', KEYS[1], ARGV[1])", "1")]
    public async Task Writers_go_on_while_a_cache_shrinks_to_a_lowered_quota(params string[] write)
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        using var client = await cluster.RedisToAsync(0);
        await cluster.SetQuotaAsync("cache/", 1 << 30, evicts: true);
        await Task.WhenAll(Enumerable.Range(0, 20).Select(part => cluster[0].Gateway.WriteKeysAsync(1000, "v", $"cache/{part}/")));
        cluster[0].Host.DiskTime = TimeSpan.FromMilliseconds(100);

        var lowering = cluster.SetQuotaAsync("cache/", 20_000, evicts: true);
        for (var i = 0; i < 30; i++)
        {
            Assert.Equal("+OK", await client.CallAsync([.. write, $"cache/new/{i}", Value]).Within(TimeSpan.FromSeconds(0.6)));
        }

        await lowering;
        Assert.InRange((await cluster.QuotaAsync("cache/")).Bytes, 17_000, 20_000);
    }
}
