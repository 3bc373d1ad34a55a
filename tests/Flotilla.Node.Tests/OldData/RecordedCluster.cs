using System.IO.Compression;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests.OldData;

/// <summary>
/// The simulated disks of three nodes that served two shards at an old format level. No release can write such data any more, so the
/// archives beside this file must never be replaced. Each has its level in its name, and its mode unless that is raft.
/// </summary>
/// <remarks>
/// The keys <c>k0</c> to <c>k39</c> and <c>{redis:app}key</c> are in snapshot files or checkpoints, and <c>tail0</c> to <c>tail19</c> only
/// in the logs or registers. In the modes with a log, <c>counter</c> was incremented under the idempotency key <c>once</c>. In mode raft,
/// n3 had stopped before all that, and lacks entries that the others no longer have. The nodes were killed during further writes.
/// </remarks>
internal static class RecordedCluster
{
    public static readonly string[] All =
        ["level-1", "level-5", "level-7", "level-8", "level-9", "level-7-sync", "level-7-quorum", "level-7-async"];

    /// <summary>Makes the nodes, two hours after they were killed. None runs yet.</summary>
    public static async Task<SimulatedCluster> LoadAsync(string name)
    {
        var cluster = SimulatedCluster.Make(3, shards: 2);
        Unpack(name, cluster);
        await Claim.PassAsync(TimeSpan.FromHours(2).TotalSeconds);
        return cluster;
    }

    /// <summary>Waits until every running node knows that all shards serve.</summary>
    public static Task IsConvertedAsync(this SimulatedCluster cluster, double seconds) => cluster.AllSeeAsync(
        seconds,
        static status => status.Shards.All(static shard => shard is { Level: FormatLevel.Oldest, Leader.IsNone: false }),
        "all shards are converted");

    /// <summary>Fails unless the node finds all that the old cluster had acknowledged.</summary>
    public static async Task HasOldDataAsync(this WholeNode node, string name)
    {
        Assert.True(await node.Gateway.HasKeysAsync(40, "saved"));
        Assert.True(await node.Gateway.HasKeysAsync(20, "logged", "tail"));
        Assert.Equal("saved", await node.Gateway.ReadAsync("{redis:app}key"));
        if (name is not ("level-7-quorum" or "level-7-async"))
        {
            var again = Command.Increment(Bytes("counter"), 1) with { WriteIdentity = new WriteIdentity.ByKey(Bytes("once")) };
            Assert.Equal("1", Text((await node.Gateway.ExecuteAsync(again, CallOptions.Default)).Result.Value));
        }
    }

    /// <summary>The paths of a node's snapshot files.</summary>
    public static string[] SnapshotFiles(this WholeNode node) =>
    [
        .. node.Host.Disk.Folder("snapshots").List()
            .Where(static name => name.EndsWith(".snap", StringComparison.Ordinal))
            .Select(static name => $"snapshots/{name}"),
    ];

    private static void Unpack(string name, SimulatedCluster cluster)
    {
        using var archive = new ZipArchive(typeof(RecordedCluster).Assembly.GetManifestResourceStream(name)!);
        foreach (var entry in archive.Entries)
        {
            using var file = entry.Open();
            var content = new byte[entry.Length];
            file.ReadExactly(content);
            var nodeAndPath = entry.FullName.Split('/', 2);
            var node = Enumerable.Range(0, cluster.Count).Single(index => SimulatedCluster.Id(index).Value == nodeAndPath[0]);
            cluster[node].Host.Disk.SetContent(nodeAndPath[1], content);
        }
    }
}
