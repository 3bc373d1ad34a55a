using System.Collections.Concurrent;
using System.Globalization;
using Flotilla.Backup.Reading;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts.Http;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Simulation.WholeNodes;
using Flotilla.Testing.Machines;
using Flotilla.Topology;
using Flotilla.Wire.Backups;
using Flotilla.Wire.Peers;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>Backups while slots move from shard to shard.</summary>
public sealed class Moving_slots
{
    [Fact]
    public void A_slot_counts_where_it_is_owned_last_and_not_where_nobody_serves_it()
    {
        var slot = new Slot(7);
        var cover = new SlotCover();
        Image(cover, 1, 10);
        Image(cover, 3, 20);
        Image(cover, 2, 30); // This shard is an older owner, and the newer one has not read the slot yet.
        Assert.Equal((2, 20L, (UInt128)20), (cover.ImageOf(slot), cover.Records, cover.Content));
        Image(cover, 3, 40);
        Image(cover, 4, 50, isFrozen: true);
        Assert.Equal((4, 40L), (cover.ImageOf(slot), cover.Records));
        Assert.Equal(Slot.Count - 1, cover.Missing.Count);

        void Image(SlotCover to, uint epoch, int records, bool isFrozen = false)
        {
            to.Begin();
            for (var i = 0; i < records; i++)
            {
                to.Add(slot, 1);
            }

            to.End(SlotEpochs.Of(SlotSet.Of([slot]), new SlotEpoch(epoch)), isFrozen ? SlotSet.Of([slot]) : SlotSet.Empty);
        }
    }

    [Fact]
    public async Task Slots_that_were_in_none_of_the_images_are_fetched_from_whoever_has_them_now()
    {
        var moving = SlotSet.Of([Slot.Of("goes"u8)]);
        await using var server = await ScriptedServer.StartAsync();
        server.Status = Cluster(server);
        var requested = new ConcurrentQueue<int>();
        server.Backup = shard =>
        {
            requested.Enqueue(shard);
            return (shard, requested.Count(s => s == shard)) switch
            {
                // The shard is read before the slot arrives, after the slot has left, and once more.
                (1, 1) => Samples.Sent(1, Samples.ImageOf(1000, Low.Except(moving), Samples.Put("b", "old"))),
                (2, _) => Samples.Sent(2, Samples.ImageOf(1000, SlotSet.All.Except(Low), Samples.Put("a", "2"))),
                _ => Samples.Sent(1, Samples.ImageOf(2000, Low, Samples.Put("b", "new"), Samples.Put("goes", "here"))),
            };
        };
        var file = Path.Combine(Terminal.TempDir(), "b");
        var backup = await Terminal.RunAsync(["backup", file, "--ignore-transactions"], server.Env);
        Assert.True(backup.Exit == 0, backup.Err);
        Assert.Contains("3 records of 2 shards", backup.Err, StringComparison.Ordinal);
        Assert.Equal([1, 2, 1], requested);
        var (summary, records) = await Samples.ReadAsync(file);
        Assert.Equal((3L, 2), (summary.Records, summary.Shards));
        Assert.Equal(["a=2", "b=new", "goes=here"], records.Select(static r => $"{r.Key}={r.Value.Value}"));

        // Records that a later image replaces are not written either.
        Assert.Equal(0, (await Terminal.RunAsync(["restore", file], server.Env)).Exit);
        Assert.Equal(["a=2", "b=new", "goes=here"], server.Applied.Select(key => $"{key}={server.Get(key)}").Order());
    }

    [Fact]
    public async Task A_file_without_all_slots_is_refused_unless_it_is_of_the_format_that_could_not_tell()
    {
        foreach (var format in (ushort[])[1, 2])
        {
            var path = Samples.Write(format, Samples.ImageOf(1000, Low, Samples.Put("b", "1")));
            if (format == 1)
            {
                Assert.Equal(1, (await Samples.ReadAsync(path)).Summary.Records);
            }
            else
            {
                Assert.Contains(
                    "not all slots are in it",
                    (await Assert.ThrowsAsync<BackupDamagedException>(() => Samples.ReadAsync(path))).Message,
                    StringComparison.Ordinal);
            }
        }
    }

    [Fact]
    public async Task Slots_that_nobody_has_end_a_backup_without_a_file()
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Status = Cluster(server);
        server.Backup = shard => Samples.Sent(
            shard,
            Samples.ImageOf(1000, shard == 1 ? Low.Except(SlotSet.Of([new Slot(5)])) : SlotSet.All.Except(Low)));
        var folder = Terminal.TempDir();
        var backup = await Terminal.RunAsync(["backup", Path.Combine(folder, "b"), "--ignore-transactions"], server.Env);
        Assert.Equal(5, backup.Exit);
        Assert.Contains("1 slots kept moving while the shards were read", backup.Err, StringComparison.Ordinal);
        Assert.Empty(Directory.GetFiles(folder));
    }

    [Fact, Slow]
    public async Task Everything_acknowledged_before_is_in_each_backup_that_is_taken_while_a_shard_comes_and_goes()
    {
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 1, shards: 2);
        var acknowledged = new ConcurrentDictionary<string, int>(StringComparer.Ordinal);
        using var stop = new CancellationTokenSource();
        var writing = await cluster.Nodes.RunAsync(nodes => Task.FromResult(WriteAsync(nodes[0], acknowledged, stop.Token)));
        await cluster.WithinAsync(2, _ => acknowledged.Count == 300, "all keys are written");

        // Shard numbers are never used again, so each shard comes once, gets slots and loses them.
        for (var number = 3; number < (Soak.IsOn ? 5 : 4); number++)
        {
            var shard = new ShardId(number);
            var added = await cluster.Nodes.RunAsync(nodes => nodes[0].Changes.AddShardAsync(shard, address: null));
            Assert.Equal(ChangeCode.Done, added.Code);
            await BackUpAsync(cluster, acknowledged);
            await cluster.WithinAsync(
                10, nodes => nodes[0].Gateway.Status.Shards.Any(s => s.Shard == shard && s.Ranges.Count > 0), "the shard has slots");
            await BackUpAsync(cluster, acknowledged);
            await cluster.Nodes.RunAsync(nodes => Claim.WithinAsync(
                30,
                async () => (await nodes[0].Changes.RemoveShardAsync(shard, TimeSpan.FromSeconds(10))).Code == ChangeCode.Done,
                "the removal has begun"));
            await BackUpAsync(cluster, acknowledged);
            await cluster.WithinAsync(30, nodes => nodes[0].Gateway.Status.Shards.All(s => s.Shard != shard), "the shard is gone");
        }

        await stop.CancelAsync();
        await cluster.Nodes.RunAsync(_ => writing);
        await BackUpAsync(cluster, acknowledged);
    }

    private static SlotSet Low { get; } = SlotSet.Where(static s => s.Value < 8192);

    private static StatusDocument Cluster(ScriptedServer server) => new(
        "n1", false, Samples.ClusterId.ToString("x16"),
        [new NodeDocument("n1", server.Address.ToString(), null, null, true)],
        [Shard(1, [0, 8191]), Shard(2, [8192, 16383])], 0);

    private static ShardDocument Shard(int number, int[] range) =>
        new(number, "active", "raft", "n1", 1, ["n1"], [], [], range[1] - range[0] + 1, [range], "1") { FormatLevel = FormatLevel.Newest };

    private static async Task WriteAsync(WholeNode node, ConcurrentDictionary<string, int> acknowledged, CancellationToken stop)
    {
        for (var i = 0; !stop.IsCancellationRequested; i++)
        {
            var key = $"k{i % 300}";
            if ((await node.Gateway.PutAsync(key, $"{i}")).Result.Code == ResultCode.Ok)
            {
                acknowledged[key] = i;
            }

            await Claim.PassAsync(0.002);
        }
    }

    private static async Task BackUpAsync(ProxiedCluster cluster, ConcurrentDictionary<string, int> acknowledged)
    {
        var promised = acknowledged.ToArray();
        var file = Path.Combine(Terminal.TempDir(), "b");
        var backup = await Terminal.RunAsync(["backup", file], cluster.Env);
        Assert.True(backup.Exit == 0, backup.Err);
        var (_, records) = await Samples.ReadAsync(file);
        Assert.Equal(300, records.Count);
        foreach (var (key, least) in promised)
        {
            Assert.True(
                int.Parse(records[key].Value, CultureInfo.InvariantCulture) >= least,
                $"{key} is {records[key].Value}, and {least} was acknowledged before");
        }
    }
}
