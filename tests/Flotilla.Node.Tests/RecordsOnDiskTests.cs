using Flotilla.Machines.Disk;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Watching;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests;

/// <summary>Whole nodes with more records than their caches hold, on good and bad disks (docs/internals/storage.md).</summary>
[Trait("Hazard", "73")]
public sealed class RecordsOnDiskTests
{
    private const int Keys = 200;
    private const int CacheBytes = 20_000;

    private static readonly string Value = new('v', 1000);
    private static readonly string Long = new('v', 200_000);
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    [SimulatedTheory(Seeds = "1"), Slow]
    [InlineData(ShardMode.Raft), InlineData(ShardMode.Sync), InlineData(ShardMode.Chain)]
    [InlineData(ShardMode.Quorum), InlineData(ShardMode.Async)]
    public async Task Ten_times_the_cache_is_served_in_every_mode_and_after_a_loss_of_power(ShardMode mode)
    {
        var nodes = (await FilledAsync(3)).Nodes();
        await nodes[0].SwitchAsync(mode);
        Assert.True(await nodes[1].Gateway.HasKeysAsync(Keys, Value));
        await nodes[2].Gateway.WriteKeysAsync(Keys, $"{Value}2");
        await nodes[0].SwitchAsync(ShardMode.Raft);
        await Task.WhenAll(nodes.Select(static node => node.KillAsync(losesPower: true)));
        await Task.WhenAll(nodes.Select(static node => node.StartAsync()));
        Assert.True(await nodes[0].Gateway.HasKeysAsync(Keys, $"{Value}2"));
        await Claim.PassAsync(0.3);
        Assert.All(nodes, static node => Assert.InRange(MemoryOf(node).Cache, 0, CacheBytes));
        Assert.InRange(nodes.Sum(static node => MemoryOf(node).Lookups.Misses), Keys / 2, 2 * Keys);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_cache_takes_the_memory_that_is_left_and_fills_itself_after_a_start()
    {
        var node = await SmallHeapAsync();
        await WriteLongAsync(node, 20);
        await node.StopAsync();
        node.Host.HeapBytes = 96 << 20;
        await node.StartAsync();
        await Claim.WithinAsync(0.6, () => MemoryOf(node).Cache > 20 * Long.Length, "all records are in memory again");
        await WriteLongAsync(node, 120);
        await Claim.WithinAsync(0.6, () => MemoryOf(node).Cache is > 9 << 20 and < 11 << 20, "the cache is full");
        node.Host.OtherBytes = 80 << 20;
        await Claim.WithinAsync(0.6, () => MemoryOf(node).Cache < 3 << 20, "the cache gives way");
        Assert.True(await node.Gateway.HasKeysAsync(120, Long, "{k}"));
        Assert.False(node.Warns());
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_batch_whose_records_do_not_fit_into_memory_is_refused_before_the_log()
    {
        var node = await SmallHeapAsync();
        await WriteLongAsync(node, 80);
        using var redis = await RedisConnection.OpenAsync(node.Options.Resp!.Value);
        string[] keys = [.. Enumerable.Range(0, 80).Select(static key => $"{{k}}{key}")];
        Assert.Matches("^-OOM the records that this batch names have more than 4 MiB", await redis.CallAsync(["DEL", .. keys]));
        Assert.Matches("^-OOM the records that this batch names", await redis.CallAsync(["MGET", "other", .. keys]));
        Assert.Equal(":20", await redis.CallAsync(["DEL", .. keys[..20]]));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_batch_of_gets_keeps_no_more_copies_of_a_cached_value_than_requests_have_memory()
    {
        var node = await SmallHeapAsync();
        await node.Gateway.WriteAsync("key", new string('v', 20_000));
        var gets = Enumerable.Repeat(Command.Get("key"u8.ToArray()), 2000).ToArray();
        var answers = await node.Gateway.ExecuteManyAsync(gets, CallOptions.Default);
        Assert.Equal([ResultCode.Ok, ResultCode.Overloaded], answers.Select(static answer => answer.Result.Code).Distinct());
        Assert.InRange(answers.Sum(static answer => answer.Result.Value.Length), 4 << 20, 5 << 20);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task An_entry_that_waits_for_the_disk_leaves_a_cache_alone_that_is_larger_than_its_own_limit()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, change: static options => options with
        {
            Replica = options.Replica with { MaxCacheBytes = 3 << 20, MaxEntryMemoryBytes = 1 << 20 },
        });
        await cluster[0].Gateway.WriteKeysAsync(200, new string('v', 4000));
        for (var i = 0; i < 100; i++)
        {
            await Claim.PassAsync(i % 20 == 0 ? 11 : 0); // A checkpoint takes the changes.
            await cluster[0].Gateway.WriteAsync($"more{i}", new string('v', 30_000));
        }

        await Claim.PassAsync(11);
        await cluster[0].Gateway.WriteKeysAsync(200, new string('w', 4000));
        Assert.InRange(cluster[0].Replicas.Single().Cache!.CachedBytes, 5 << 19, 3 << 20);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Writes_wait_for_checkpoints_that_lag_and_reads_go_on()
    {
        var node = await SmallHeapAsync();
        node.Host.Records!.Backlog = CompactionBacklog.Full;
        var written = 0;
        while ((await node.Gateway.PutAsync($"k{written}", Long)).Result.Code is var code && code != ResultCode.Overloaded)
        {
            Assert.True(code == ResultCode.Ok && ++written * Long.Length < node.Host.HeapBytes / 8, $"{code} after {written}");
        }

        Assert.True(await node.Gateway.HasKeysAsync(written, Long));
        await Claim.WithinAsync(1.1, () => node.Warns("the checkpoints of node n1 lag"), "it says why");
        var waiting = node.Gateway.WriteAsync("k", "v");
        node.Host.Records.Backlog = CompactionBacklog.Usual;
        await waiting.TakesAtMost(0.05);
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "14")]
    public async Task The_power_may_fail_at_every_step_of_a_checkpoint()
    {
        var node = (await FilledAsync(1))[0];
        for (var step = 1; step <= 10; step++)
        {
            using var redis = await RedisConnection.OpenAsync(node.Options.Resp!.Value);
            Assert.Equal($":{step}", await redis.CallAsync("INCR", "counter"));
            node.Host.Disk.PowerOffAfter(step - 1);
            _ = node.Changes.SnapshotAsync(ShardChoice.All, Timeout);
            await Claim.PassAsync(0.1);
            await node.KillAsync(losesPower: true);
            await node.StartAsync();
        }

        Assert.True(await node.Gateway.HasKeysAsync(Keys, Value));
    }

    [SimulatedFact]
    public async Task A_leader_that_cannot_read_says_so_hands_over_and_never_calls_a_record_missing()
    {
        var cluster = await FilledAsync(3);
        var (leader, other, _) = cluster.Roles();
        leader.Host.Records!.OnRead = static () => throw new IOException("Input/output error");
        var reading = leader.Gateway.HasKeysAsync(Keys, Value);
        await Claim.WithinAsync(
            3.1, () => cluster.Nodes().Any(node => node != leader && node.Replica().Role == Raft.Role.Leader), "new leader");
        Assert.True(leader.Warns("Input/output error") && await other.Gateway.HasKeysAsync(Keys, Value));
        Assert.True(await leader.Gateway.HasKeysAsync(Keys, Value));
        leader.Host.Records.OnRead = null;
        Assert.True(await reading);
        await Claim.WithinAsync(1.3, () => !leader.Warns(), "the warnings end");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_read_that_finds_no_memory_is_repeated()
    {
        var (node, reads) = ((await FilledAsync(1))[0], 0);
        node.Host.Records!.OnRead = () => GC.KeepAlive(new byte[++reads > 1 ? 1 : int.MaxValue]); // No array is so long.
        Assert.True(await node.Gateway.HasKeysAsync(Keys, Value) && reads > 1);
    }

    [SimulatedTheory(Seeds = "1"), InlineData(true, 0.1), InlineData(false, 65)]
    public async Task Damage_ends_the_node_with_the_file_and_the_remedy_even_if_no_client_meets_it(bool isRead, double seconds)
    {
        var node = (await FilledAsync(1))[0];
        node.Host.Records!.OnRead = static () => throw new DamagedRecordsException("000007.sst is damaged.");
        var read = isRead ? node.Gateway.GetAsync(GatewayText.Bytes("cold"), CallOptions.Default).AsTask() : null;
        await node.Failed.TakesAtMost(seconds);
        Assert.Matches("000007.sst.*flotilla remove-node", (await node.Failed).Message);
        Assert.NotEqual(true, read?.IsCompleted);
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "27")]
    public async Task A_node_without_its_records_does_not_start()
    {
        var node = (await FilledAsync(1))[0];
        await node.StopAsync();
        node.Host.Disk.Folder("records").List().ToList().ForEach(name => node.Host.Disk.Remove($"records/{name}"));
        Assert.Matches("'records'.*flotilla remove-node", (await Assert.ThrowsAsync<NodeFailedException>(node.StartAsync)).Message);
    }

    [SimulatedTheory(Seeds = "1"), InlineData(ShardMode.Raft, 15), InlineData(ShardMode.Quorum, 25), Trait("Hazard", "16")]
    public async Task A_disk_that_is_full_of_records_serves_reads_and_deletes_and_then_takes_puts_again(ShardMode mode, int seconds)
    {
        var cluster = await FilledAsync(1);
        var (node, written) = (cluster[0], 0);
        node.Host.Disk.FreeBytes = 12 << 20;
        using var redis = await cluster.RedisToAsync(0);
        for (; await redis.CallAsync("SET", $"long{written}", Long) == "+OK"; written++)
        {
            await Claim.PassAsync(0.5);
        }

        await node.SwitchAsync(mode);
        Assert.Matches("^-OOM .*the disk of node n1 is nearly full.*delete records", await redis.CallAsync("SET", "k", "v"));
        Assert.True(written > 15 && await node.Gateway.HasKeysAsync(written, Long, "long"));
        Command[] deletes = [.. Enumerable.Range(0, 10).Select(static key => Command.Delete(GatewayText.Bytes($"long{key}")))];
        Assert.All(await node.Gateway.ExecuteManyAsync(deletes, CallOptions.Default), one => Assert.Equal(ResultCode.Ok, one.Result.Code));
        await Claim.WithinAsync(seconds, () => !node.Warns(), "a checkpoint and a compaction free the space");
        Assert.Equal("+OK", await redis.CallAsync("SET", "k", "v"));
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "16")]
    public async Task A_compaction_waits_only_for_views_that_are_older_than_its_garbage()
    {
        var cluster = await FilledAsync(1);
        var node = cluster[0];
        await node.Gateway.WriteKeysAsync(20, Long, "long");
        await node.Changes.SnapshotAsync(ShardChoice.All, Timeout).IsDoneAsync();
        using var http = cluster.HttpTo(0);
        _ = await http.CreateSnapshotAsync(); // A backup snapshot that nobody reads expires after 30 s.
        Command[] deletes = [.. Enumerable.Range(0, 20).Select(static key => Command.Delete(GatewayText.Bytes($"long{key}")))];
        _ = await node.Gateway.ExecuteManyAsync(deletes, CallOptions.Default);
        await node.Changes.SnapshotAsync(ShardChoice.All, Timeout).IsDoneAsync();
        var freed = node.Host.Records!.Bytes - (19L * Long.Length);
        await Claim.ThroughoutAsync(28, () => node.Host.Records.Bytes > freed, "the older snapshot keeps the records");
        _ = await http.CreateSnapshotAsync();
        await Claim.WithinAsync(10, () => node.Host.Records.Bytes < freed, "the space is free, although a newer snapshot is open");
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "16")]
    public async Task Garbage_is_freed_although_the_compressed_files_are_smaller_than_the_live_records()
    {
        var node = (await FilledAsync(1))[0];
        var records = node.Host.Records!;
        records.Compression = 0.25;
        await node.Gateway.WriteKeysAsync(90, Long, "long");
        await node.Changes.SnapshotAsync(ShardChoice.All, Timeout).IsDoneAsync();
        var half = records.Bytes / 2;
        Command[] deletes = [.. Enumerable.Range(0, 60).Select(static key => Command.Delete(GatewayText.Bytes($"long{key}")))];
        _ = await node.Gateway.ExecuteManyAsync(deletes, CallOptions.Default);
        await node.Changes.SnapshotAsync(ShardChoice.All, Timeout).IsDoneAsync();
        Assert.InRange(records.Bytes, half, 30L * Long.Length);
        await Claim.WithinAsync(25, () => records.Bytes < half, "a compaction frees the space");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_node_gets_a_replica_only_if_its_disk_has_the_space_and_no_snapshot_stays()
    {
        var cluster = await FilledAsync(1);
        await WriteLongAsync(cluster[0], 10);
        var small = cluster[cluster.Add(contact: 0)];
        small.Host.Disk.CapacityBytes = 4 << 20;
        await small.StartAsync();
        await Claim.ThroughoutAsync(5, () => small.Gateway.Status.Local.Count == 0, "it gets no replica");
        small.Host.Disk.CapacityBytes = 1 << 30;
        await Claim.WithinAsync(5, () => small.Gateway.Status.Local is [{ Standing: Standing.Voter }], "it votes");
        await Claim.WithinAsync(0.1, () => !cluster.Nodes().Any(HasSnapshot), "both delete the file");
        await Claim.WithinAsync(0.2, () => cluster[0].Replica().Voters.Count == 2, "its promotion is on both disks");
        await small.KillAsync(losesPower: true);
        await small.StartAsync();
        Assert.True(await small.Gateway.HasKeysAsync(Keys, Value, options: Steps.OwnReplica));
    }

    [SimulatedFact]
    public async Task Counts_read_no_record_and_are_exact_while_slots_move_and_records_expire()
    {
        var cluster = await FilledAsync(1);
        using var redis = await cluster.RedisToAsync(0);
        Assert.Equal("+OK", await redis.CallAsync("SET", "soon", "v", "PX", "500"));
        await cluster[0].StopAsync();
        await cluster[0].StartAsync();
        using var again = await cluster.RedisToAsync(0);
        Assert.Equal($":{Keys + 1}", await again.CallAsync("DBSIZE"));
        await Claim.PassAsync(0.5);
        await cluster[0].Changes.AddShardAsync(new ShardId(2), null);
        for (var i = 0; i < 1000; i++)
        {
            Assert.Equal($":{Keys}", await again.CallAsync("DBSIZE"));
            await Claim.PassAsync(0.005);
        }

        Assert.All(cluster[0].Gateway.Status.Local, static replica => Assert.InRange(replica.Keys, 1, Keys - 1));
        Assert.InRange(MemoryOf(cluster[0]).Lookups.Misses, 0, 10); // The node probes its shards with a scan.
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_watch_continues_from_before_the_checkpoint_of_a_clean_stop()
    {
        var node = (await FilledAsync(1))[0];
        await using var before = await WatchAsync(from: null);
        var cursor = before.Cursor;
        await node.Gateway.WriteAsync("a", Value);
        await node.Gateway.WriteAsync("b", Long[..70_000]);
        await node.StopAsync();
        await node.StartAsync();
        await node.Gateway.WriteAsync("c", "v");
        await using var after = await WatchAsync(cursor);
        var lengths = new List<int>();
        for (var i = 0; i < 10; i++)
        {
            await Claim.PassAsync(0.01);
            while (after.TryTake() is { } change)
            {
                lengths.Add(change.Value.Length);
            }
        }

        Assert.Equal([Value.Length, 70_000, 1], lengths);

        async Task<IWatchStream> WatchAsync(string? from) =>
            WholeNode.Beside(node.Watches, (await node.Watches.OpenAsync(new WatchRequest(default(EventFilter), from), default)).Stream!);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_backup_is_of_one_moment_while_checkpoints_go_on_and_works_after_the_directory_is_deleted()
    {
        var cluster = await FilledAsync(1);
        await WriteLongAsync(cluster[0], 20);
        using var http = cluster.HttpTo(0);
        var backup = http.GetStringAsync("/backup?shard=1");
        await Claim.PassAsync(0.02);
        await cluster[0].Changes.SnapshotAsync(ShardChoice.All, Timeout).IsDoneAsync();
        await cluster[0].Gateway.WriteAsync("~last", "later");
        await cluster[0].Changes.SnapshotAsync(ShardChoice.All, Timeout).IsDoneAsync();
        Assert.False(backup.IsCompleted);
        Assert.DoesNotContain("~last", await backup, StringComparison.Ordinal);

        await WriteLongAsync(cluster[0], 2);
        cluster[0].Host.Disk.Remove("lock");
        cluster[0].Host.Disk.Observer = static (_, name) => Assert.DoesNotContain("records", name, StringComparison.Ordinal);
        await Claim.ThroughoutAsync(15, () => !cluster[0].Failed.IsCompleted, "no checkpoint is tried");
        Assert.Contains("~last", await http.GetStringAsync("/backup?shard=1"), StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "16")]
    public async Task A_move_under_way_waits_while_a_disk_of_its_target_is_low()
    {
        var node = (await FilledAsync(1))[0];
        node.Host.Records!.OnRead = static () => throw new IOException("Input/output error");
        await node.Changes.AddShardAsync(new ShardId(2), null);
        await Claim.WithinAsync(5, () => node.Warns("Input/output error"), "a move has begun");
        node.Host.Disk.FreeBytes = 3 * node.Options.Wal.SegmentBytes;
        await Claim.PassAsync(1.5);
        node.Host.Records.OnRead = null;
        await Claim.ThroughoutAsync(3, () => !HaveArrived(), "no record is staged");
        node.Host.Disk.FreeBytes = 1 << 30;
        await Claim.WithinAsync(5, HaveArrived, "the move goes on");

        bool HaveArrived() => node.Gateway.Status.Local.All(static replica => replica.Keys > 0);
    }

    private static async Task LeaveBehindAsync(SimulatedCluster cluster, WholeNode away)
    {
        var (leader, stored) = (cluster.Roles().Leader, away.Replica().LastLogIndex);
        await away.KillAsync();
        await WriteLongAsync(leader, 20);
        await Claim.WithinAsync(1, () => leader.Replica().LogBase > stored, "the log that it needs is gone");
        await away.StartAsync();
    }

    private static MemoryStatus MemoryOf(WholeNode node) => node.Gateway.Status.Memory!;

    private static bool HasSnapshot(WholeNode node) => node.Host.Disk.Folder("snapshots").List().Count > 0;

    private static async Task WriteLongAsync(WholeNode node, int count)
    {
        for (var key = 0; key < count; key++)
        {
            await node.Gateway.WriteAsync($"{{k}}{key}", Long);
        }
    }

    /// <summary>A node with 16 MiB for data.</summary>
    private static async Task<WholeNode> SmallHeapAsync()
    {
        var node = SimulatedCluster.Make(1, shards: 1)[0];
        (node.Host.HeapBytes, node.Host.OtherBytes) = (32 << 20, 0);
        await node.StartAsync();
        return node;
    }

    private static async Task<SimulatedCluster> FilledAsync(int nodes)
    {
        var cluster = await SimulatedCluster.StartAsync(nodes, shards: 1, change: options => options with
        {
            Replica = options.Replica with { MaxCacheBytes = CacheBytes, Raft = options.Replica.Raft with { LogTailBytes = 0 } },
        });
        await cluster[0].Gateway.WriteKeysAsync(Keys, Value);
        await cluster[0].Changes.SnapshotAsync(ShardChoice.All, Timeout).IsDoneAsync();
        return cluster;
    }
}
