using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Image;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Backups;
using Flotilla.Wire.Peers;
using Version = Flotilla.Data.Version;

namespace Flotilla.Node.Tests;

/// <summary>An operation needs the log of a shard in a register mode. The shard ends its epoch by itself, and opens another.</summary>
public sealed class InterruptedEpochTests
{
    [SimulatedTheory(Seeds = "1"), Slow, InlineData(ShardMode.Quorum), InlineData(ShardMode.Async), Trait("Hazard", "52")]
    public async Task A_backup_nodes_that_come_and_go_and_a_new_shard_interrupt_a_mode_without_an_error_or_a_lost_write(ShardMode mode)
    {
        var cluster = await SimulatedCluster.StartAsync(3, change: options => options with { Mode = mode });
        await Claim.WithinAsync(0.2, () => Epochs().Length == 3, "all shards are open");
        await using var writers = new Writers(cluster[0].Gateway, cluster[1].Gateway, cluster[2].Gateway);
        writers.Pause = TimeSpan.FromSeconds(0.1);
        await writers.MoreAsync(40);

        // The backup contains all writes acknowledged before it, though no log had them then.
        var (acknowledged, backup) = (writers.Acknowledged.ToArray(), new Dictionary<string, Version>(StringComparer.Ordinal));
        await InterruptAsync(3, () => Task.WhenAll(Enumerable.Range(1, 3).Select(shard => BackUpAsync(cluster, shard, backup))));
        Assert.All(acknowledged, write => Assert.True(backup[write.Key].CompareTo(write.Version) >= 0));

        var added = cluster[cluster.Add(contact: null)];
        await cluster.WaitsAsync(added.StartAsync(), 3002, "Node n4");
        await InterruptAsync(3, () => cluster[0].AddAsync(added).IsDoneAsync());
        await InterruptAsync(4, async () =>
        {
            Assert.Equal(ChangeCode.Done, (await cluster[0].Changes.AddShardAsync(new ShardId(4), null)).Code);
            await cluster.HaveSharesAsync(5, 1, 2, 3, 4);
        });

        // Clients still use the removed node. It forwards their requests, and those under way must end correctly.
        await InterruptAsync(4, () => cluster[0].RemoveAsync(cluster[1]).IsDoneAsync());
        await writers.StopAsync();
        Assert.Empty(writers.Failures);
        await Claim.PassAsync(0.1); // In mode async the last writes reach the other replicas later.
        var options = CallOptions.Default with { Stale = mode == ShardMode.Async };
        var keys = writers.Acknowledged.GroupBy(static write => write.Key, StringComparer.Ordinal);
        await cluster.InTurnAsync(node => Task.WhenAll(keys.Select(async writes =>
        {
            var read = await node.Gateway.GetAsync(GatewayText.Bytes(writes.Key), options);
            Assert.Equal(writes.Last().Version, read.Result.Version);
        })));

        // The open epoch of each shard that has one, in the order of the shards.
        ulong[] Epochs() =>
        [
            .. cluster[0].Gateway.Status.Shards.Where(shard => shard.IsOpen && cluster.LeaderOf(shard.Shard) >= 0)
                .Select(shard => cluster[cluster.LeaderOf(shard.Shard)].Gateway.Status.Local.First(r => r.Shard == shard.Shard).Epoch)
                .Where(epoch => epoch?.Phase == EpochPhase.Open && epoch.Mode == mode).Select(static epoch => epoch!.Epoch.Value),
        ];

        async Task InterruptAsync(int shards, Func<Task> operation)
        {
            var before = Epochs();
            await operation();
            await Claim.WithinAsync(
                5,
                () => Epochs() is var now && now.Length == shards && now.Zip(before).All(static epoch => epoch.First > epoch.Second),
                "every shard has opened another epoch");
            await writers.MoreAsync(16);
        }
    }

    private static async Task BackUpAsync(SimulatedCluster cluster, int shard, Dictionary<string, Version> versions)
    {
        using var http = cluster.HttpTo(cluster.LeaderOf(new ShardId(shard)));
        using var answer = await http.GetAsync($"/backup?shard={shard}");
        var frames = new BackupFrameReader(await answer.EnsureSuccessStatusCode().Content.ReadAsStreamAsync());
        var image = ImageReader.Passing((key, _, version, _) => versions[GatewayText.Text(key.ToArray())] = version);
        while (await frames.ReadAsync(default) is { } frame)
        {
            if (frame.Kind == BackupFrameKind.Block)
            {
                image.Read(frame.Content);
            }
        }
    }
}
