using Flotilla.Machines.Disk;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;
using Flotilla.Topology;

namespace Flotilla.Node.Tests;

/// <summary>Whole nodes whose clients write faster than compaction can keep up with (docs/internals/storage.md).</summary>
public sealed class CompactionBacklogTests
{
    private const string Lag = "the checkpoints of node n1 lag";

    private static readonly string Long = new('v', 200_000);

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_compaction_that_outlasts_the_deadlines_slows_writes_down_and_refuses_none()
    {
        var node = await StartAsync(shards: 1, heapMiB: 512);
        node.Host.Records!.Backlog = CompactionBacklog.Full;
        var merge = Claim.PassAsync(15);
        for (var key = 0; !merge.IsCompleted; key++)
        {
            await node.Gateway.WriteAsync($"k{key}", Long).TakesAtMost(1.5);
            await Claim.PassAsync(0.002);
        }

        Assert.True(node.Warns($"{Lag}, so writes wait for them. Write less"));
        node.Host.Records.Backlog = CompactionBacklog.Usual;
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Shards_that_are_slowed_down_for_compactions_add_no_files_to_them()
    {
        // A short log would ask for checkpoints too, to free its segments.
        var node = await StartAsync(shards: 8, heapMiB: 512, segmentKiB: 16 << 10);
        node.Host.Records!.Backlog = CompactionBacklog.Full;
        for (var key = 0; key < 172; key++)
        {
            await node.Gateway.WriteAsync($"{{k}}{key}", Long);
        }

        Assert.Equal(1, WaitingCheckpoints(node));

        for (var key = 0; key < 90; key++)
        {
            await node.Gateway.WriteAsync($"other{key}", Long).TakesAtMost(1.5);
        }

        Assert.Equal(1, WaitingCheckpoints(node));
        node.Host.Records.Backlog = CompactionBacklog.Usual;
    }

    [SimulatedTheory(Seeds = "1"), Slow]
    [InlineData(1), InlineData(4)]
    public async Task A_minute_with_a_high_backlog_refuses_no_write_and_adds_few_files_however_many_loops_write(int loops)
    {
        var node = await StartAsync(shards: loops, heapMiB: 32, loops);
        var files = 0;
        node.Host.Disk.Observer = (operation, name) => files += AddsFile(operation, name) ? 1 : 0;
        node.Host.Records!.Backlog = CompactionBacklog.High;
        var written = await WriteUntilAsync(node, Claim.PassAsync(60));
        Assert.InRange(files, 10, 15);

        await node.KillAsync(losesPower: true);
        await node.StartAsync();
        for (var key = 0; key < written; key++)
        {
            Assert.Equal(Long, await node.Gateway.ReadAsync($"k{key}"));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_checkpoint_behind_a_backup_neither_overtakes_it_nor_waits_twice_as_long()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 2);
        using var http = cluster.HttpTo(0);
        var backup = await QueueBackupBetweenCheckpointsAsync(cluster[0], http);
        await Claim.WithinAsync(5, () => WaitingCheckpoints(cluster[0]) == 0, "both are written");
        Assert.Contains("~early", await backup, StringComparison.Ordinal);
        Assert.DoesNotContain("~late", await backup, StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_checkpoint_that_was_queued_for_long_does_not_go_ahead_of_compactions_that_hang()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 2);
        var node = cluster[0];
        using var http = cluster.HttpTo(0);
        var backup = await QueueBackupBetweenCheckpointsAsync(node, http);
        node.Host.Disk.Observer = (operation, name) => node.Host.Records!.CompactionsHang |= AddsFile(operation, name);
        await backup;
        await Claim.ThroughoutAsync(5, () => WaitingCheckpoints(node) == 1, "the second one waits");

        node.Host.Records!.CompactionsHang = false;
        await Claim.WithinAsync(1.1, () => WaitingCheckpoints(node) == 0, "it is written once compaction resumes");
        node.Host.Records.Backlog = CompactionBacklog.Usual;
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_node_warns_as_long_as_a_high_backlog_slows_writes_down()
    {
        var node = await StartAsync(shards: 1, heapMiB: 512);
        node.Host.Records!.Backlog = CompactionBacklog.High;
        var warning = WarnsAsync();
        await WriteUntilAsync(node, warning);
        await warning;

        node.Host.Records.Backlog = CompactionBacklog.Usual;
        await Claim.WithinAsync(11.1, () => !node.Warns(Lag), "the warning ends");

        async Task WarnsAsync()
        {
            await Claim.WithinAsync(7, () => node.Warns(Lag), "it says why writes are slow");
            await Claim.ThroughoutAsync(11, () => node.Warns(Lag), "the warning stays");
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_disk_that_is_nearly_low_gets_no_file_during_a_high_backlog()
    {
        var node = await StartAsync(shards: 1, heapMiB: 32);
        node.Host.Records!.Backlog = CompactionBacklog.High;
        await node.Gateway.WriteKeysAsync(10, Long);
        var replica = node.Replicas.Single();
        Assert.True(replica.Saves.WritesCheckpoint);

        // The disk reserves space for the changes, and as much again for their compaction.
        node.Host.Disk.FreeBytes = node.Options.DiskReserveBytes + (2 * replica.Cache!.UnwrittenBytes) + 100_000;
        await Claim.ThroughoutAsync(10, () => replica.Saves.WritesCheckpoint && !node.Warns("nearly full"), "the checkpoint waits");
        Assert.True(node.Warns($"{Lag}, so writes wait for them. Free space"));

        node.Host.Disk.FreeBytes = 1L << 30;
        await Claim.WithinAsync(2.1, () => !replica.Saves.WritesCheckpoint, "it goes ahead");
    }

    private static async Task<WholeNode> StartAsync(int shards, int heapMiB, int loops = 1, int segmentKiB = 256)
    {
        var node = SimulatedCluster.Make(
            1, shards, change: options => options with { Loops = loops, Wal = options.Wal with { SegmentBytes = segmentKiB << 10 } })[0];
        node.Host.HeapBytes = heapMiB << 20;
        node.Host.OtherBytes = 0;
        await node.StartAsync();
        return node;
    }

    private static bool AddsFile(DiskOperation operation, string name) =>
        operation == DiskOperation.Rename && name.Contains("records/", StringComparison.Ordinal);

    private static int WaitingCheckpoints(WholeNode node) => node.Replicas.Count(static replica => replica.Saves.WritesCheckpoint);

    /// <summary>Returns the backup of shard 2. It was asked for after the keys <c>~early</c>, and before <c>~late</c>.</summary>
    private static async Task<Task<string>> QueueBackupBetweenCheckpointsAsync(WholeNode node, HttpClient http)
    {
        await node.Gateway.WriteKeysAsync(10, "v", "~early");
        node.Host.Records!.Backlog = CompactionBacklog.High;
        await BeginCheckpointAsync(shard: 1);
        var backup = http.GetStringAsync("/backup?shard=2");
        await Claim.PassAsync(0.1);
        await node.Gateway.WriteKeysAsync(10, "v", "~late");
        await BeginCheckpointAsync(shard: 2);
        Assert.Equal(2, WaitingCheckpoints(node));
        return backup;

        Task BeginCheckpointAsync(int shard)
        {
            _ = node.Changes.SnapshotAsync(ShardChoice.One(new ShardId(shard)), TimeSpan.FromSeconds(5));
            return Claim.PassAsync(0.1);
        }
    }

    /// <summary>Returns how many keys were written.</summary>
    private static async Task<int> WriteUntilAsync(WholeNode node, Task end)
    {
        var key = 0;
        for (; !end.IsCompleted; key++)
        {
            await node.Gateway.WriteAsync($"k{key}", Long).TakesAtMost(4.5);
        }

        return key;
    }
}
