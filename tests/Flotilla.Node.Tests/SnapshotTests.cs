using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;

namespace Flotilla.Node.Tests;

/// <summary>Snapshots replace the log, and keep it within the bound of docs/internals/storage.md.</summary>
public sealed class SnapshotTests
{
    private static readonly string Value = new('x', 5000);

    [SimulatedTheory, Slow, InlineData(1), InlineData(100)]
    public async Task A_restart_of_all_nodes_finds_everything_in_the_log_or_behind_snapshots(int keys)
    {
        var nodes = (await SmallSnapshotsAsync(shards: 3)).Nodes();
        await nodes[0].Gateway.WriteKeysAsync(keys, Value);
        await Claim.WithinAsync(0.4, () => nodes.All(node => HasSnapshots(node) == keys > 1), "much data makes snapshots");
        await Task.WhenAll(nodes[0].KillAsync(), nodes[1].StopAsync(), nodes[2].KillAsync(losesPower: true));
        await Task.WhenAll(nodes.Select(static node => node.StartAsync()));
        Assert.DoesNotContain(false, await Task.WhenAll(nodes.Select(node => node.Gateway.HasKeysAsync(keys, Value))));
    }

    [SimulatedFact, Trait("Hazard", "28")]
    public async Task A_node_that_was_away_for_long_gets_a_snapshot_while_writes_go_on()
    {
        var cluster = await SmallSnapshotsAsync(shards: 1);
        var (leader, away, _) = cluster.Roles();
        var stored = away.Replica().LastLogIndex;
        await away.KillAsync();
        await WriteSteadilyAsync(leader, 100, static key => $"k{key}", Value);
        await Claim.WithinAsync(0.1, () => cluster.Nodes().All(node => node.Replica().LogBase > stored), "the log that it needs is gone");

        await using var writers = new Writers(leader.Gateway);
        await away.StartAsync();
        await Claim.WithinAsync(0.25, () => cluster.Log.Has(2304, ""), "it has installed a snapshot");
        await writers.CheckAsync(leader.Gateway);
        Assert.Empty(writers.Failures);
        await Claim.WithinAsync(0.1, () => away.Applied().SequenceEqual(leader.Applied()), "it has caught up");
        Assert.True(await away.Gateway.HasKeysAsync(100, Value, options: Steps.OwnReplica));
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "93")]
    public async Task A_snapshot_frees_the_cache_that_it_replaces()
    {
        var cluster = await SmallSnapshotsAsync(shards: 1);
        var (leader, away, other) = cluster.Roles();
        await WriteSteadilyAsync(leader, 20, static key => $"cached{key}", Value);
        cluster.World.Network.Partition(away.Host, leader.Host);
        cluster.World.Network.Partition(away.Host, other.Host);
        await WriteSteadilyAsync(leader, 400, static key => $"k{key % 50}", Value);
        Assert.NotEqual(0, away.Process.Slabs.Taken);

        cluster.World.Network.HealAll();
        await Claim.WithinAsync(3, () => cluster.Log.Has(2304, ""), "it has installed a snapshot");
        await away.StopAsync(); // This throws unless all slabs are back.
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "62")]
    public async Task Shards_that_write_nothing_move_their_entries_on_and_do_not_keep_the_log_of_another()
    {
        var node = (await StartWithBoundAsync(nodes: 1, shards: 4, segment: 512 << 10, share: 1 << 20))[0];

        // These entries span segments, and are less than a sixteenth of each shard's share. A hash tag keeps the others in one shard.
        var large = new string('x', 50_000);
        for (var round = 0; round < 27; round++)
        {
            await node.Gateway.WriteAsync($"k{round}", Value);
            await node.Gateway.WriteAsync("{busy}", large);
        }

        await WriteSteadilyAsync(node, 400, static key => $"{{busy}}{key % 5}", large);
        Assert.Single(node.Gateway.Status.Local, static replica => replica.SnapshotIndex.Value > 0);
        await node.KillAsync(losesPower: true);
        await node.StartAsync();
        Assert.True(await node.Gateway.HasKeysAsync(27, Value));
    }

    [SimulatedFact(Seeds = "1"), Slow, Trait("Hazard", "62")]
    public async Task Many_shards_that_are_written_evenly_keep_the_log_within_its_bound_while_a_follower_is_away()
    {
        var cluster = await StartWithBoundAsync(nodes: 3, shards: 20, segment: 512 << 10, share: 100_000);
        var value = "";
        await cluster[2].KillAsync();
        for (var round = 0; round < 25; round++)
        {
            value = $"{round}{Value}{Value}";
            await Task.WhenAll(Enumerable.Range(0, 5).Select(n => WriteSteadilyAsync(cluster[0], 10, i => $"k{(i * 5) + n}", value)));
        }

        await cluster[2].StartAsync();
        await Claim.WithinAsync(0.5, () => cluster[2].Applied().SequenceEqual(cluster[0].Applied()), "it has caught up");
        Assert.True(await cluster[2].Gateway.HasKeysAsync(50, value, options: Steps.OwnReplica));
    }

    private static Task<SimulatedCluster> SmallSnapshotsAsync(int shards) => SimulatedCluster.StartAsync(3, shards, change: Small);

    private static NodeOptions Small(NodeOptions o) => o with
    {
        Replica = o.Replica with
        {
            SnapshotLogBytes = 100_000,
            Raft = o.Replica.Raft with { LogTailBytes = 0, LogCacheBytes = 64 << 10, SnapshotChunkBytes = 64 << 10 },
        },
    };

    /// <summary>The story fails if a log ever has more files than its length allows, besides the last, a spare and a free one.</summary>
    private static async Task<SimulatedCluster> StartWithBoundAsync(int nodes, int shards, int segment, int share)
    {
        var cluster = await SimulatedCluster.StartAsync(nodes, shards, change: o => o with
        {
            Wal = o.Wal with { SegmentBytes = segment },
            Replica = o.Replica with { SnapshotLogBytes = 8 * share },
        });
        var (bound, most) = (8 + (shards * share / segment) + 3, 0);
        foreach (var disk in cluster.Nodes().Select(static node => node.Host.Disk))
        {
            disk.Observer = (operation, _) =>
                most = operation == DiskOperation.Sync ? Math.Max(most, disk.Folder("wal").List().Count) : most;
        }

        cluster.World.AtEnd(() =>
        {
            Assert.InRange(most, bound / 2, bound);
            return Task.CompletedTask;
        });
        return cluster;
    }

    /// <summary>One write after the other, so that each is an entry, and slowly enough for each shard's snapshot to get its turn.</summary>
    private static async Task WriteSteadilyAsync(WholeNode node, int writes, Func<int, string> key, string value)
    {
        for (var i = 0; i < writes; i++)
        {
            await node.Gateway.WriteAsync(key(i), value);
            await Claim.PassAsync(0.015);
        }
    }

    private static bool HasSnapshots(WholeNode node) => node.Gateway.Status.Local.All(static replica => replica.SnapshotIndex.Value > 0);
}
