using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards;
using Flotilla.Shards.Epochs;
using Flotilla.Testing;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests.Parts;

/// <summary>Writes a shard's registers to the log and to checkpoints, and reads them at a start.</summary>
public sealed class RegisterDiskTests
{
    private static readonly string Value = new('v', 900);

    [Theory]
    [InlineData(ShardMode.Quorum)]
    [InlineData(ShardMode.Async)]
    [Trait("Hazard", "12")]
    [Trait("Hazard", "14")]
    public async Task Whatever_was_acknowledged_is_there_after_power_was_lost_though_the_log_has_used_its_segments_again(ShardMode mode)
    {
        var disk = new SimulatedDisk();
        var expected = new SortedDictionary<string, string>(StringComparer.Ordinal);
        for (ulong boot = 1; boot <= 3; boot++)
        {
            var loop = new RegisterLoop(disk, boot);
            await loop.SwitchAsync(mode);
            await AssertHoldsAsync(loop, expected);
            var released = loop.Wal.RegisterNumbers(RegisterLoop.Group).Released;
            for (var round = 0; loop.CheckpointsBegun == 0 || loop.Wal.RegisterNumbers(RegisterLoop.Group).Released == released; round++)
            {
                // Ten writes at once, so that some share a flush.
                var keys = Enumerable.Range(0, 10).Select(i => $"k{((round * 7) + i) % 100}").ToArray();
                var results = await Task.WhenAll(keys.Select(key => loop.Put(key, $"{boot}/{round}/{Value}")));
                Assert.All(results, static result => Assert.Equal(ResultCode.Ok, result.Code));
                foreach (var key in keys)
                {
                    expected[key] = $"{boot}/{round}/{Value}";
                }

                Assert.True(round < 5000, "no checkpoint was written");
            }

            loop.Abort();
            disk.Crash(boot);
        }

        var last = new RegisterLoop(disk, 4);
        await AssertHoldsAsync(last, expected);
        await last.SwitchAsync(ShardMode.Raft);
        await AssertHoldsAsync(last, expected);
        last.Abort();
        disk.Crash(9);
        using var again = new RegisterLoop(disk, 5);
        await AssertHoldsAsync(again, expected);
    }

    [Fact]
    [Trait("Hazard", "27")]
    public async Task Once_an_epoch_has_ended_a_few_marks_take_the_place_of_all_that_the_log_held_of_it()
    {
        var disk = new SimulatedDisk();
        using (var loop = new RegisterLoop(disk, 1))
        {
            await loop.SwitchAsync(ShardMode.Quorum);
            for (var i = 0; i < 20; i++)
            {
                Assert.Equal(ResultCode.Ok, (await loop.Put($"k{i}", Value)).Code);
            }

            Assert.True(loop.Wal.RegisterBytes(RegisterLoop.Group) > 20 * 900);
            await loop.SwitchAsync(ShardMode.Raft);
            await Eventually.IsTrueAsync(
                () => loop.Checkpoints.Find(RegisterLoop.Group) is { } info
                    && info.Through == loop.Wal.RegisterNumbers(RegisterLoop.Group).Last,
                "a checkpoint goes up to the last record");

            // The log writes the release of the old records together with the next entry.
            Assert.Equal(ResultCode.Ok, (await loop.Put("k0", "log")).Code);
            await Eventually.IsTrueAsync(
                async () => (await loop.Put("k0", "log")).Code == ResultCode.Ok && loop.Wal.RegisterBytes(RegisterLoop.Group) == 0,
                "nothing is kept of the epoch");
            Assert.InRange(loop.Checkpoints.Find(RegisterLoop.Group)!.Bytes, 100, 200);
        }

        using var again = new RegisterLoop(disk, 2);
        Assert.Equal(Value, await again.Get("k7"));
        Assert.Equal(EpochPhase.Closed, (await again.On(static (replica, _) => replica.Epoch)).Phase);
        Assert.Equal("log", await again.Get("k0"));
        await again.SwitchAsync(ShardMode.Async);
        Assert.Equal(ResultCode.Ok, (await again.Put("k7", "later")).Code);
        Assert.Equal("later", await again.Get("k7"));
    }

    [Fact]
    [Trait("Hazard", "12")]
    [Trait("Hazard", "13")]
    public async Task A_write_is_not_answered_before_the_sync_that_makes_it_durable_has_returned()
    {
        var disk = new SimulatedDisk();
        using var loop = new RegisterLoop(disk, 1);
        await loop.SwitchAsync(ShardMode.Async);
        Assert.Equal(ResultCode.Ok, (await loop.Put("before", "v")).Code);
        var reached = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        using var goOn = new ManualResetEventSlim();
        disk.Observer = (operation, _) =>
        {
            if (operation == DiskOperation.Sync && Thread.CurrentThread.Name == "wal-writer" && reached.TrySetResult())
            {
                goOn.Wait();
            }
        };
        Task<CommandResult>[] writes = [];
        try
        {
            writes = [.. Enumerable.Range(0, 5).Select(i => loop.Put($"k{i}", "v"))];
            await reached.Task;
            Assert.All(writes, static write => Assert.False(write.IsCompleted));
        }
        finally
        {
            goOn.Set();
            disk.Observer = null;
        }

        Assert.All(await Task.WhenAll(writes), static result => Assert.Equal(ResultCode.Ok, result.Code));
    }

    [Fact]
    [Trait("Hazard", "9")]
    public async Task A_sync_that_fails_ends_the_node_and_acknowledges_nothing()
    {
        var disk = new SimulatedDisk();
        var loop = new RegisterLoop(disk, 1);
        await loop.SwitchAsync(ShardMode.Quorum);
        Assert.Equal(ResultCode.Ok, (await loop.Put("k", "v")).Code);
        disk.Fail(DiskOperation.Sync);
        var write = loop.Put("k", "lost");
        var reason = await loop.Failed.Task.WaitAsync(TimeSpan.FromSeconds(60), TestContext.Current.CancellationToken);
        Assert.Contains("The node stops at once and never retries", reason.Message, StringComparison.Ordinal);
        loop.Abort();
        Assert.NotEqual(ResultCode.Ok, (await write).Code);
        disk.Crash(1);
        using var again = new RegisterLoop(disk, 2);
        await again.SwitchAsync(ShardMode.Quorum);
        Assert.True(await again.Get("k") is "v" or "lost");
    }

    [Fact]
    [Trait("Hazard", "15")]
    [Trait("Hazard", "16")]
    public async Task A_checkpoint_that_the_disk_refuses_is_tried_again_and_the_log_keeps_what_it_was_to_hold()
    {
        var disk = new SimulatedDisk();
        var mayWrite = false;
        using var loop = new RegisterLoop(disk, 1, () => Volatile.Read(ref mayWrite));
        await loop.SwitchAsync(ShardMode.Quorum);
        var round = 0;
        while (loop.CheckpointsBegun < 3)
        {
            Assert.Equal(ResultCode.Ok, (await loop.Put($"k{round++ % 50}", Value)).Code);
        }

        Assert.Equal(0UL, loop.Wal.RegisterNumbers(RegisterLoop.Group).Released);
        Assert.Null(loop.Checkpoints.Find(RegisterLoop.Group));
        Volatile.Write(ref mayWrite, true);
        disk.Fail(DiskOperation.Rename);
        while (loop.Wal.RegisterNumbers(RegisterLoop.Group).Released == 0)
        {
            Assert.Equal(ResultCode.Ok, (await loop.Put($"k{round++ % 50}", Value)).Code);
        }

        Assert.NotNull(loop.Checkpoints.Find(RegisterLoop.Group));
    }

    [Fact]
    [Trait("Hazard", "16")]
    public async Task A_checkpoint_behind_an_epochs_end_that_the_disk_refuses_is_tried_again_though_nothing_else_asks_for_one()
    {
        var mayWrite = false;
        using var loop = new RegisterLoop(new SimulatedDisk(), 1, () => Volatile.Read(ref mayWrite));
        await loop.SwitchAsync(ShardMode.Quorum);
        Assert.Equal(ResultCode.Ok, (await loop.Put("k", Value)).Code);
        await loop.SwitchAsync(ShardMode.Raft);
        await Eventually.IsTrueAsync(() => loop.CheckpointsBegun >= 2, "the first has failed, and another is begun");
        Assert.Null(loop.Checkpoints.Find(RegisterLoop.Group));
        Volatile.Write(ref mayWrite, true);
        await Eventually.IsTrueAsync(() => loop.Checkpoints.Find(RegisterLoop.Group) is not null, "the checkpoint is written");
    }

    [Fact]
    public async Task A_replica_that_is_taken_away_leaves_neither_records_nor_a_checkpoint()
    {
        var disk = new SimulatedDisk();
        using (var loop = new RegisterLoop(disk, 1))
        {
            await loop.SwitchAsync(ShardMode.Quorum);
            var round = 0;
            while (loop.Checkpoints.Find(RegisterLoop.Group) is null)
            {
                Assert.Equal(ResultCode.Ok, (await loop.Put($"k{round++ % 50}", Value)).Code);
            }

            // A checkpoint is under way when the replica is removed.
            _ = await loop.On((_, _) =>
            {
                loop.Hosted.WantCheckpoint();
                return true;
            });
            loop.Loop.TakeAway(loop.Hosted);
            await Eventually.IsTrueAsync(() => loop.Wal.RegisterNumbers(RegisterLoop.Group) == default, "the log has forgotten it");
            await Eventually.IsTrueAsync(() => loop.Checkpoints.Find(RegisterLoop.Group) is null, "its file is removed");
        }

        Assert.Empty(disk.Folder("snapshots").List());
        disk.Kill();
        using var again = new RegisterLoop(disk, 2);
        await again.SwitchAsync(ShardMode.Quorum);
        Assert.Null(await again.Get("k1"));
    }

    private static async Task AssertHoldsAsync(RegisterLoop loop, SortedDictionary<string, string> expected)
    {
        foreach (var (key, value) in expected)
        {
            Assert.Equal(value, await loop.Get(key));
        }
    }
}
