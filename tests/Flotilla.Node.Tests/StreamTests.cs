using Flotilla.Machines.Disk;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;

namespace Flotilla.Node.Tests;

/// <summary>A follower that lacks old log gets its shard as a stream (docs/internals/raft.md).</summary>
[Trait("Hazard", "28")]
public sealed class StreamTests
{
    private const int Keys = 60;
    private const int Installed = 2304;
    private const int Refused = 2303;
    private const int LeadBytes = 1 << 20;

    private static readonly string Value = new('v', 100_000);
    private static readonly int ShardBytes = Keys * Value.Length;

    private SimulatedCluster _cluster = null!;
    private WholeNode _leader = null!;
    private WholeNode _away = null!;

    private long SentBytes => SentToAwayBy(_leader);

    [SimulatedFact(Seeds = "1,5"), Slow]
    public async Task The_sender_needs_no_space_and_the_receiver_only_that_of_the_records()
    {
        await LeaveBehindAsync();
        _away.Host.Disk.FreeBytes = _away.Options.DiskReserveBytes + (ShardBytes * 5 / 4);
        foreach (var node in _cluster.Nodes())
        {
            node.Host.Disk.FreeBytes = node.Options.DiskReserveBytes * 3 / 4;
        }

        await _away.StartAsync();
        await HasArrivedAsync(3);
        Assert.All(_cluster.Nodes(), static node => Assert.Empty(node.Host.Disk.Folder("snapshots").List()));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_stream_continues_after_its_connection_was_lost()
    {
        await StopHalfwayAsync();
        _cluster.World.Network.Partition(_leader.Host, _away.Host);
        _cluster.World.Network.Reset(_leader.Host, _away.Host);
        Continue();
        await Claim.PassAsync(3);
        _cluster.World.Network.HealAll();
        await HasArrivedAsync(4);
        Assert.InRange(SentBytes, ShardBytes, 1.3 * ShardBytes);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task An_import_that_hangs_gets_no_chunk_twice_and_does_not_keep_the_view_for_ever()
    {
        await StopHalfwayAsync();
        await Claim.ThroughoutAsync(60, () => _leader.Replica().RunsTransfer, "the leader keeps waiting");
        Assert.InRange(SentBytes, 0, ShardBytes);
        Assert.False(_away.Warns("writes wait"));
        await Claim.WithinAsync(65, () => !_leader.Replica().RunsTransfer, "the stream is given up");
        Continue();
        await HasArrivedAsync(3);
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "16")]
    public async Task A_whole_stream_whose_head_finds_no_space_is_installed_later()
    {
        await StopHalfwayAsync();
        Continue();
        _away.Host.Disk.Observer = (operation, name) =>
        {
            var isWhole = _away.Replicas.Single().Saves.WritesCheckpoint;
            if (isWhole && operation == DiskOperation.Write && name.StartsWith("records", StringComparison.Ordinal))
            {
                throw new IOException("No space left on device", NoSpace.DiskFull);
            }
        };
        await Claim.WithinAsync(5, () => _away.Warns("writing a checkpoint"), "it says what fails");
        Assert.Equal(0, _cluster.Log.Count(Installed));
        Continue();
        await HasArrivedAsync(1);
        Assert.InRange(SentBytes, ShardBytes, 1.1 * ShardBytes);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task In_a_long_silence_the_leader_frees_its_log_and_the_follower_its_disk()
    {
        await StopHalfwayAsync();
        _cluster.World.Network.Partition(_leader.Host, _away.Host);
        Continue();
        var first = _leader.Replica().LastLogIndex;
        await Claim.WithinAsync(35, () => _away.Host.Records!.Bytes < Value.Length, "the half is deleted");
        await WriteAsync(1);
        Assert.True(_leader.Replica().LogBase > first);
        _cluster.World.Network.HealAll();
        await HasArrivedAsync(5);
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "16")]
    public async Task A_follower_whose_disk_fills_gives_the_stream_up_and_keeps_no_log_at_the_leader()
    {
        await StopHalfwayAsync();
        _away.Host.Disk.FreeBytes = _away.Options.DiskReserveBytes * 3 / 4;
        Continue();
        await Claim.WithinAsync(1, () => _cluster.Log.Has(Refused, "no space"), "it has given up");
        Assert.True(_away.Warns("can't store a snapshot"));
        var first = _leader.Replica().LastLogIndex;
        await WriteAsync(1);
        Assert.True(_leader.Replica().LogBase > first);
        _away.Host.Disk.FreeBytes = 1 << 30;
        await HasArrivedAsync(3);
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "16")]
    public async Task The_space_of_a_stream_that_a_crash_has_ended_serves_the_next_one()
    {
        await StopHalfwayAsync();
        await _away.KillAsync(losesPower: true);
        _away.Host.Disk.Observer = null;
        _away.Host.Disk.FreeBytes = (_away.Options.DiskReserveBytes / 2) + (ShardBytes * 9 / 10);
        await _away.StartAsync();
        await HasArrivedAsync(8);
        Assert.True(_cluster.Log.Has(Refused, "no space"));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Writers_that_are_faster_than_a_stream_wait_for_it_so_that_the_log_is_bounded_and_one_is_enough()
    {
        await LeaveBehindAsync();
        await _away.StartAsync();
        var slowing = SlowDownAsync();
        await Claim.WithinAsync(1, () => _leader.Replica().RunsTransfer, "the stream runs");
        var written = 0;
        for (; _leader.Replicas.Single().Raft.SendsSnapshot; written++)
        {
            await _leader.Gateway.WriteAsync($"k{written % Keys}", Value);
            Assert.InRange(written * Value.Length, 0, ShardBytes + (2 * LeadBytes));
        }

        await slowing;
        Assert.True(written > Keys / 2);
        await HasArrivedAsync(3);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Writers_that_are_faster_than_the_follower_after_a_stream_wait_until_it_has_caught_up()
    {
        await StopHalfwayAsync();
        await WriteAsync(Keys);
        _away.Host.DiskTime = TimeSpan.FromMilliseconds(200);
        Continue();

        // The follower logs the installation only after another slow write, by which time it may have caught up.
        await Claim.WithinAsync(5, () => !_leader.Replicas.Single().Raft.SendsSnapshot, "the stream is installed");
        var written = 0;
        for (; _leader.Replica().LastLogIndex > _away.Replica().LastLogIndex + 10; written++)
        {
            await _leader.Gateway.WriteAsync($"k{written % Keys}", Value);
            _leader.Replicas.Single().Saves.RequestCheckpoint();
            Assert.InRange(written * Value.Length, 0, 4 * ShardBytes);
        }

        _away.Host.DiskTime = _leader.Host.DiskTime;
        Assert.True(written > Keys / 2);
        await HasArrivedAsync(3);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Writers_do_not_wait_for_a_stream_that_stalls_and_it_keeps_little_log()
    {
        await StopHalfwayAsync();
        var first = _leader.Replica().LastLogIndex;
        await WriteAsync(Keys).TakesAtMost(2);
        await Claim.WithinAsync(11, () => !_leader.Replica().RunsTransfer, "the stream is given up");
        await WriteAsync(1);
        Assert.True(_leader.Replica().LogBase > first);
        Continue();
        await HasArrivedAsync(3);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Every_node_shows_how_far_a_stream_is_and_how_long_it_will_take()
    {
        await LeaveBehindAsync();
        var other = _cluster.Nodes().Single(node => node != _leader);
        await _away.StartAsync();
        var slowing = SlowDownAsync();
        await Claim.WithinAsync(3, () => other.Gateway.Status.Shards[0].Transfers.Count > 0, "another node shows it");
        var shown = Assert.Single(other.Gateway.Status.Shards[0].Transfers);
        Assert.Matches($@"^node {_away.Options.NodeId} has [1-4]\.\d of 5\.7 MiB, [01]\.\d MiB/s, \d s left$", $"{shown}");
        await slowing.TakesAtMost(2 * shown.SecondsLeft!.Value);
        await Claim.WithinAsync(2, () => other.Gateway.Status.Shards[0].Transfers.Count == 0, "it is shown no more");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_third_stream_waits_for_its_turn_with_only_its_first_chunk_sent()
    {
        await LeaveBehindAsync(shards: 3);
        await _away.StartAsync();
        var slowing = SlowDownAsync();
        await Claim.WithinAsync(2, () => Sent().Order().ToList() is [0, > 200_000, > 200_000], "two streams advance, and one waits");
        await slowing;
        await Claim.WithinAsync(3, () => _cluster.Log.Count(Installed) == 3, "all are installed");
        Assert.True(await _away.Gateway.HasKeysAsync(Keys, Value, options: Steps.OwnReplica));
        Assert.InRange(_cluster.Nodes().Sum(SentToAwayBy), ShardBytes, 1.1 * ShardBytes);

        IEnumerable<long> Sent() => _cluster.Nodes()
            .SelectMany(static node => node.Replicas)
            .SelectMany(static replica => replica.Raft.SentSnapshots)
            .Select(static sent => sent.Bytes);
    }

    private long SentToAwayBy(WholeNode node) => _cluster.World.Network.SentBytes.GetValueOrDefault((node.Host, _away.Host));

    private async Task LeaveBehindAsync(int shards = 1)
    {
        _cluster = await SimulatedCluster.StartAsync(3, shards, change: static options => options with
        {
            Replica = options.Replica with
            {
                MaxCacheBytes = 1 << 20,
                Raft = options.Replica.Raft with
                {
                    LogTailBytes = 0,
                    MaxLagBytes = 0,
                    MaxInflightBytes = 1 << 20,
                    StreamLeadBytes = LeadBytes,
                },
            },
        });
        var roles = _cluster.Roles();
        _leader = roles.Leader;
        _away = roles.Second;
        await _away.KillAsync();

        // With little memory it writes many small files.
        _away.Host.HeapBytes = 32 << 20;
        _away.Host.OtherBytes = 0;
        await Claim.PassAsync(1.1);
        await WriteAsync(Keys);
    }

    /// <summary>Makes the import wait for compaction halfway through.</summary>
    private async Task StopHalfwayAsync()
    {
        await LeaveBehindAsync();
        await _away.StartAsync();
        var records = _away.Host.Records!;
        _away.Host.Disk.Observer = (_, _) =>
            records.Backlog = records.Bytes > ShardBytes / 3 ? CompactionBacklog.Full : CompactionBacklog.Usual;
        await Claim.WithinAsync(2, () => records.Backlog == CompactionBacklog.Full, "a part of the stream is imported");
    }

    private void Continue()
    {
        _away.Host.Disk.Observer = null;
        _away.Host.Records!.Backlog = CompactionBacklog.Usual;
    }

    /// <summary>The import writes five files a second, until it has ended.</summary>
    private async Task SlowDownAsync()
    {
        var records = _away.Host.Records!;
        _away.Host.Disk.Observer = (_, name) =>
            records.Backlog = name.StartsWith("records", StringComparison.Ordinal) ? CompactionBacklog.Full : records.Backlog;
        while (records.Bytes < ShardBytes)
        {
            await Claim.PassAsync(0.2);
            records.Backlog = CompactionBacklog.Usual;
        }

        Continue();
    }

    private async Task WriteAsync(int count)
    {
        for (var key = 0; key < count; key++)
        {
            await _leader.Gateway.WriteAsync($"k{key}", Value);
        }

        await _leader.Changes.SnapshotAsync(ShardChoice.All, TimeSpan.FromSeconds(5)).IsDoneAsync();
    }

    private async Task HasArrivedAsync(double seconds)
    {
        // The stream's thread writes to the log a moment after the loop has installed the state.
        await Claim.WithinAsync(
            seconds, () => _away.Applied().SequenceEqual(_leader.Applied()) && _cluster.Log.Count(Installed) > 0, "it has caught up");
        Assert.True(await _away.Gateway.HasKeysAsync(Keys, Value, options: Steps.OwnReplica));
        Assert.Equal(1, _cluster.Log.Count(Installed));
    }
}
