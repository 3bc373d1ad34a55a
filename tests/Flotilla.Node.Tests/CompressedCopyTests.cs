using Flotilla.Node.Tests.Clusters;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Testing;
using Flotilla.Topology;

namespace Flotilla.Node.Tests;

/// <summary>A copy of records needs only their compressed size, and never fills a disk (docs/internals/storage.md).</summary>
[Trait("Hazard", "16")]
public sealed class CompressedCopyTests
{
    private const int Keys = 60;
    private const int ValueBytes = 100_000;
    private const int Installed = 2304;
    private const int Refused = 2303;

    /// <summary>Half of what the records take uncompressed.</summary>
    private const int SmallSpace = Keys * ValueBytes / 2;

    private static readonly string Repetitive = new('v', ValueBytes);
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    [SimulatedTheory(Seeds = "1"), InlineData(1), InlineData(3)]
    public async Task A_returning_node_catches_up_beside_its_old_copy(int shards)
    {
        var cluster = await StartAsync(nodes: 3, shards);
        await WriteAsync(cluster[0], static _ => new string('o', ValueBytes));
        await LeaveBehindAsync(cluster, static _ => Repetitive);
        await cluster[2].StartAsync();
        await Claim.WithinAsync(10, () => cluster.Log.Count(Installed) == shards, "it has caught up");
        Assert.True(await cluster[2].Gateway.HasKeysAsync(Keys, Repetitive, options: Steps.OwnReplica));
        Assert.Equal(0, cluster.Log.Count(Refused));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_snapshot_fits_although_its_first_records_do_not_compress()
    {
        var cluster = await StartAsync(nodes: 3, shards: 1);
        await LeaveBehindAsync(cluster, static key => $"{key}" is ['0' or '1', ..] ? Noise(key) : Repetitive);
        await cluster[2].StartAsync();
        await Claim.WithinAsync(10, () => cluster.Log.Count(Installed) == 1, "it has caught up");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Records_that_do_not_compress_are_tried_once_and_never_fill_the_disk()
    {
        var cluster = await StartAsync(nodes: 3, shards: 1);
        await LeaveBehindAsync(cluster, Noise);
        var away = cluster[2];
        var leastFree = long.MaxValue;
        await away.StartAsync();
        away.Host.Disk.Observer = (_, _) => leastFree = Math.Min(leastFree, away.Host.Disk.FreeBytes);
        await Claim.WithinAsync(10, () => cluster.Log.Count(Refused) > 1, "it has given up");
        Assert.InRange(leastFree, away.Options.DiskReserveBytes / 2, SmallSpace / 2);
        await Claim.ThroughoutAsync(15, () => away.Host.Records!.Bytes < ValueBytes, "the part is deleted, and no import begins");
        away.Host.Disk.FreeBytes += 2 * SmallSpace;
        await Claim.WithinAsync(15, () => cluster.Log.Count(Installed) == 1, "it catches up once there is space");
    }

    [SimulatedTheory(Seeds = "1"), InlineData(FormatLevel.Newest), InlineData(FormatLevel.Oldest - 1)]
    public async Task A_new_node_gets_its_replicas_whatever_release_began_the_cluster(int firstLevel)
    {
        var cluster = await StartAsync(nodes: 1, shards: 1, firstLevel);
        await WriteAsync(cluster[0], static _ => Repetitive);
        var added = cluster[cluster.Add(contact: 0)];
        Prepare(added);
        added.Host.Disk.CapacityBytes = added.Options.DiskReserveBytes + SmallSpace;
        await added.StartAsync();
        await Claim.WithinAsync(15, () => added.Gateway.Status.Local is [{ Standing: Standing.Voter }], "it votes");
        Assert.True(await added.Gateway.HasKeysAsync(Keys, Repetitive, options: Steps.OwnReplica));
        Assert.Equal(0, cluster.Log.Count(Refused));
    }

    private static string Noise(int seed)
    {
        var bytes = new byte[ValueBytes / 4 * 3];
        new Random(seed).NextBytes(bytes);
        return Convert.ToBase64String(bytes);
    }

    private static async Task<SimulatedCluster> StartAsync(int nodes, int shards, int level = FormatLevel.Newest)
    {
        var cluster = SimulatedCluster.Make(nodes, shards, change: options => options with
        {
            Level = level,
            Replica = options.Replica with { Raft = options.Replica.Raft with { LogTailBytes = 0, MaxLagBytes = 0 } },
        });
        Enumerable.Range(0, nodes).ToList().ForEach(node => Prepare(cluster[node]));
        await cluster.StartAllAsync();
        await Claim.WithinAsync(3, cluster.HasLeaders, "a new cluster serves");
        return cluster;
    }

    private static void Prepare(WholeNode node)
    {
        node.Host.ShrinksRecords = true;

        // With little memory an import writes many small files.
        node.Host.HeapBytes = 32 << 20;
        node.Host.OtherBytes = 0;
    }

    private static async Task WriteAsync(WholeNode node, Func<int, string> valueOf)
    {
        for (var key = 0; key < Keys; key++)
        {
            await node.Gateway.WriteAsync($"k{key}", valueOf(key));
        }

        await node.Changes.SnapshotAsync(ShardChoice.All, Timeout).IsDoneAsync();
    }

    /// <summary>Stops the third node, writes more than the log keeps, and leaves that node little free space.</summary>
    private static async Task LeaveBehindAsync(SimulatedCluster cluster, Func<int, string> valueOf)
    {
        await cluster[2].StopAsync();
        await Claim.PassAsync(1.1);
        await WriteAsync(cluster[0], valueOf);
        cluster[2].Host.Disk.FreeBytes = SmallSpace;
    }
}
