using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Storage;
using Flotilla.Testing;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>Nodes write the registers of their shards to the log and to checkpoints, and read them at a start.</summary>
public sealed class RegisterDiskTests
{
    private const int Keys = 20;
    private static readonly string Value = new('v', 2000);

    [SimulatedTheory(Seeds = "1"), Trait("Hazard", "12"), Trait("Hazard", "14"), Trait("Hazard", "27")]
    [InlineData(ShardMode.Quorum, 1), InlineData(ShardMode.Async, 1), InlineData(ShardMode.Quorum, 3), InlineData(ShardMode.Async, 3)]
    public async Task Whatever_was_acknowledged_is_there_after_all_lost_power_though_the_log_has_used_its_segments_again(
        ShardMode mode, int nodes)
    {
        var cluster = await StartAsync(mode, nodes, shards: nodes == 1 ? 1 : 2);
        var all = cluster.Nodes();
        for (var life = 0; life < 4; life++)
        {
            var (released, last) = (Array.ConvertAll(all, Released), $"{life}{Value}");
            await OverflowAsync(all[life % nodes]);
            await all[life % nodes].Gateway.WriteKeysAsync(Keys, last);
            Assert.All(all.Zip(released), static node => Assert.True(Released(node.First) > node.Second, "checkpoints replace records"));
            await (life == 2 ? all[0].SwitchAsync(ShardMode.Raft) : Task.CompletedTask);
            await Task.WhenAll(all.Select(static node => node.KillAsync(losesPower: true)));
            await Task.WhenAll(all.Select(static node => node.StartAsync()));
            Assert.True(await all[life % nodes].Gateway.HasKeysAsync(Keys, last));

            // In async the node that took a write may not have sent it yet. Each second a replica compares with one of its peers.
            await Claim.PassAsync(mode == ShardMode.Async && nodes > 1 ? 2.5 : 0);
            Assert.True(await all[(life + 1) % nodes].Gateway.HasKeysAsync(Keys, last));
            await all[0].SwitchAsync(mode, seconds: 2);
        }
    }

    [SimulatedTheory, InlineData(false), InlineData(true), Trait("Hazard", "16"), Trait("Hazard", "27")]
    public async Task Once_an_epoch_has_ended_a_few_marks_replace_its_records_also_if_the_disk_refuses_them_at_first(bool refuses)
    {
        var cluster = await StartAsync(ShardMode.Quorum);
        var node = cluster[0];
        await node.Gateway.WriteKeysAsync(Keys, Value);
        Assert.True(OfLog(node, static (log, group) => log.RegisterBytes(group)) > Keys * Value.Length);
        var refusals = RefuseCheckpoints(node, refuses ? 2 : 0, DiskOperation.Create);
        await node.SwitchAsync(ShardMode.Raft);
        await Claim.WithinAsync(refuses ? 1.1 : 0.1, () => Checkpoints(node).Any(), "a checkpoint is written; a failure costs 0.5 s");
        Assert.Equal(refuses ? 2 : 0, refusals.Count);
        Assert.InRange(node.Host.Disk.Content($"snapshots/{Checkpoints(node).Single()}").Length, 100, 200);

        // The log writes the release of the old records together with the next entry.
        await node.Gateway.WriteAsync("k0", "log");
        Assert.Equal(0, OfLog(node, static (log, group) => log.RegisterBytes(group)));
        await node.StopAsync();
        await node.StartAsync();
        Assert.Equal((Value, "log"), (await node.Gateway.ReadAsync("k7"), await node.Gateway.ReadAsync("k0")));
        Assert.True(node.Replica().Epoch is null or { Phase: EpochPhase.Closed });
        await node.SwitchAsync(ShardMode.Async);
        await node.Gateway.WriteAsync("k7", "later");
        Assert.Equal("later", await node.Gateway.ReadAsync("k7"));
    }

    [SimulatedTheory, InlineData(DiskOperation.Create), InlineData(DiskOperation.Rename), Trait("Hazard", "15"), Trait("Hazard", "16")]
    public async Task A_checkpoint_that_the_disk_refuses_is_tried_again_and_the_log_keeps_what_it_was_to_hold(DiskOperation failing)
    {
        var node = (await StartAsync(ShardMode.Quorum))[0];
        var refusals = RefuseCheckpoints(node, 3, failing);
        await OverflowAsync(node);
        await Claim.WithinAsync(1.1, () => refusals.Count == 3, "it tries every half second");
        Assert.Equal(0, Released(node));
        Assert.Empty(Checkpoints(node));
        await Claim.WithinAsync(0.55, () => Checkpoints(node).Any(), "the fourth attempt succeeds");
        await OverflowAsync(node);
        Assert.True(Released(node) > 0);
    }

    [SimulatedTheory, InlineData(false), InlineData(true)]
    public async Task A_replica_that_is_taken_away_leaves_neither_records_nor_a_file(bool isCheckpointUnderWay)
    {
        var cluster = await StartAsync(ShardMode.Quorum, shards: 2);
        var node = cluster[0];
        await OverflowAsync(node);
        Assert.Equal(2, Checkpoints(node).Count());

        // The removal ends the epoch, which asks for a checkpoint.
        var refusals = RefuseCheckpoints(node, isCheckpointUnderWay ? int.MaxValue : 0, DiskOperation.Create);
        Assert.Equal(ChangeCode.Done, (await node.Changes.RemoveShardAsync(new(2), TimeSpan.FromSeconds(1))).Code);
        await Claim.WithinAsync(6, () => cluster.Log.Has(2410, "Shard 2"), "the shard retires, and the node drops its replica");
        Assert.Equal(isCheckpointUnderWay, refusals.Count > 0);
        node.Host.Disk.Observer = null;
        await Claim.PassAsync(1.5);
        Assert.Single(node.Host.Disk.Folder("snapshots").List().DistinctBy(static file => file.Split('-', '.')[0], StringComparer.Ordinal));
        Assert.Equal(1, OfLog(node, static (_, _) => 1));
    }

    private static async Task<SimulatedCluster> StartAsync(ShardMode mode, int nodes = 1, int shards = 1)
    {
        var cluster = await SimulatedCluster.StartAsync(nodes, shards, change: options => options with
        {
            Mode = mode,
            RetiredTimeout = TimeSpan.FromSeconds(1),
            Wal = new WalOptions { SegmentBytes = 32 << 10 },
            Replica = options.Replica with { SnapshotLogBytes = 64 << 10 },
        });
        await cluster[0].SwitchAsync(mode);
        return cluster;
    }

    /// <summary>Writes twice as much as the log may hold.</summary>
    private static async Task OverflowAsync(WholeNode node)
    {
        for (var round = 0; round < 15; round++)
        {
            await node.Gateway.WriteKeysAsync(Keys, Value);
            await Claim.PassAsync(0.01);
        }
    }

    /// <summary>Makes an operation on checkpoints fail so many times. Returns the files for which it has.</summary>
    private static List<string> RefuseCheckpoints(WholeNode node, int times, DiskOperation failing)
    {
        List<string> refused = [];
        node.Host.Disk.Observer = (operation, file) =>
        {
            if (operation == failing && file.Contains(".registers", StringComparison.Ordinal) && refused.Count < times)
            {
                refused.Add(file);
                node.Host.Disk.Fail(operation);
            }
        };
        return refused;
    }

    private static IEnumerable<string> Checkpoints(WholeNode node) =>
        node.Host.Disk.Folder("snapshots").List().Where(static file => file.EndsWith(".registers", StringComparison.Ordinal));

    private static long Released(WholeNode node) => OfLog(node, static (log, group) => (long)log.RegisterNumbers(group).Released);

    /// <summary>The sum of a number over all groups in a copy of the node's log.</summary>
    private static long OfLog(WholeNode node, Func<Wal, Raft.GroupId, long> number)
    {
        using var log = Wal.Open(node.Host.Disk.Copy().Folder("wal"), node.Options.Wal);
        return log.Groups.Sum(group => number(log, group));
    }
}
