using System.Globalization;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Storage;
using Flotilla.Storage.Identity;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>The replicas of a removed shard.</summary>
public sealed class RetiredShardTests
{
    private static readonly ShardId Second = new(2);

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "20")]
    public async Task A_retired_shard_goes_from_every_disk_also_from_that_of_a_node_that_was_down_and_never_comes_back()
    {
        // Genesis made this shard: a node that starts with an empty disk would begin it again, with its first slots.
        var cluster = await SimulatedCluster.StartAsync(3, shards: 2, change: static o => o with { RetiredTimeout = TimeSpan.Zero });
        await cluster[0].StoreKeysAsync(50);
        await cluster[0].Changes.SnapshotAsync(ShardChoice.One(Second), TimeSpan.FromSeconds(1));
        await cluster[2].KillAsync();
        await cluster[0].RemoveShardAsync(2);
        await cluster.HaveSharesAsync(SlotShares.Shrinking, 1);
        await Claim.WithinAsync(2, () => cluster.Log.Count(2410) == 2, "those that were up have let it go, and say so");
        var group = Forgotten(cluster[0])!.Value;

        // Without their topology files, these two remember the removal only in their identity. The third still has the shard.
        await Task.WhenAll(cluster[0].KillAsync(), cluster[1].KillAsync());
        cluster[0].Host.Disk.Remove("topology");
        cluster[1].Host.Disk.Remove("topology");
        Assert.Contains(group, GroupsOnDisk(cluster[2]));
        await Task.WhenAll(Enumerable.Range(0, 3).Select(i => cluster[i].StartAsync()));
        await Claim.WithinAsync(3, () => cluster.Log.Count(2410) == 3, "the one that was down has heard of it and let it go");
        await cluster.HaveSharesAsync(0, 1);
        await cluster[2].HasKeysAsync(50);
        foreach (var node in new[] { cluster[2], cluster[1], cluster[0] })
        {
            await IsGoneAsync(node, group);
        }
    }

    [SimulatedTheory(Seeds = "1"), InlineData(true), InlineData(false)]
    public async Task A_crash_in_the_midst_of_the_removal_leaves_nothing_that_the_next_start_takes_for_a_shard(bool losesPower)
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1, static o => o with { RetiredTimeout = TimeSpan.Zero });
        var node = cluster[0];
        await node.StoreKeysAsync(50);
        await node.AddShardAsync(2);
        await cluster.HaveSharesAsync(SlotShares.Shrinking, 1, 2);
        await node.Changes.SnapshotAsync(ShardChoice.One(Second), TimeSpan.FromSeconds(1));
        await node.RemoveShardAsync(2);
        await cluster.HaveSharesAsync(SlotShares.Shrinking, 1);

        // With a slow disk, the node dies when its identity names the retired group, and before it has removed the group's files.
        node.Host.DiskTime = TimeSpan.FromMilliseconds(100);
        await Claim.WithinAsync(2, () => Forgotten(node) is not null, "it is retired");
        await node.KillAsync(losesPower);
        node.Host.DiskTime = TimeSpan.FromMilliseconds(1);
        await node.StartAsync();
        await Claim.WithinAsync(
            1, () => node.Gateway.Status.Local is [{ Shard.Value: 1, Role: Role.Leader, Slots: Slot.Count }],
            "the other one has everything");
        await node.HasKeysAsync(50);
        await node.Gateway.WriteAsync("k", "w");
        await IsGoneAsync(node, Forgotten(node)!.Value);
    }

    private static async Task IsGoneAsync(WholeNode node, GroupId group)
    {
        Assert.Equal(group, Forgotten(node));
        Assert.Equal(ChangeCode.Refused, (await node.Changes.AddShardAsync(Second, address: null)).Code);
        await node.StopAsync();
        Assert.DoesNotContain(group, GroupsOnDisk(node));
    }

    /// <summary>The group of the second shard, once a node's identity says that it is retired.</summary>
    private static GroupId? Forgotten(WholeNode node) =>
        IdentityFile.Read(node.Host.Disk).Retired.FirstOrDefault(static retired => retired.Shard == Second)?.Group;

    /// <summary>The groups that have data in the log or snapshots.</summary>
    private static GroupId[] GroupsOnDisk(WholeNode node)
    {
        var disk = node.Host.Disk.Copy();
        using var wal = Wal.Open(disk.Folder("wal"), node.Options.Wal);
        return
        [
            .. wal.Groups,
            .. disk.Folder("snapshots").List()
                .Select(static name => new GroupId(ulong.Parse(name.Split('-')[0], NumberStyles.HexNumber, CultureInfo.InvariantCulture))),
        ];
    }
}
