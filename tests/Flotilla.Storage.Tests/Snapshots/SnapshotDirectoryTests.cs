using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Storage.Identity;
using Flotilla.Storage.Snapshots;
using Flotilla.Topology;

namespace Flotilla.Storage.Tests.Snapshots;

/// <summary>Snapshots in a real data directory.</summary>
public sealed class SnapshotDirectoryTests : IDisposable
{
    private static readonly WalOptions LogOptions = new() { SegmentBytes = 4 << 10 };
    private readonly string _root = Directory.CreateTempSubdirectory("flotilla-snapshots-").FullName;

    private string DataPath => Path.Combine(_root, "data");

    public void Dispose() => Directory.Delete(_root, recursive: true);

    [Theory]
    [InlineData(20, 3, "feed000000000042-00000000000000000025-* or a later one must be there")]
    [InlineData(25, 2, "it says that the term of entry 25 is t2")]
    [Trait("Hazard", "27")]
    public void A_snapshot_that_does_not_fit_the_beginning_of_the_log_is_refused_and_kept(ulong index, ulong term, string words)
    {
        using var directory = DataDirectory.Open(Options());
        using var wal = directory.OpenLog(LogOptions);
        wal.Append(Small.G, Workload.Persist(Workload.Entries(1, 3, 40, 10)));
        wal.Release(Small.G, new LogIndex(25));
        wal.Sync();
        var info = Small.Write(directory.SnapshotDisk, new SnapshotInfo(Small.G, new LogIndex(index), new Term(term), 1, 0), [[1]]);

        var refusal = Assert.ThrowsAny<IOException>(() => directory.ImportSnapshots(wal, directory.OpenRecords(), 1 << 20));
        Assert.Contains(words, refusal.Message, StringComparison.Ordinal);
        Assert.Equal([info.FileName], directory.SnapshotDisk.List());
    }

    [Fact]
    [Trait("Hazard", "20")]
    public void What_is_left_of_a_retired_shard_is_removed_at_the_next_start_and_asked_for_nothing()
    {
        var retired = new RetiredShard(new ShardId(7), Small.G);
        SnapshotInfo info;
        using (var directory = DataDirectory.Open(Options()))
        using (var wal = directory.OpenLog(LogOptions))
        {
            directory.Host(new LateShard(new ShardId(7), Small.G, CreatedHere: true));
            directory.Host(new LateShard(new ShardId(8), new GroupId(8), CreatedHere: false));
            wal.Append(Small.G, Workload.Persist(Workload.Entries(1, 3, 40, 10)));
            wal.Append(new GroupId(8), Workload.Persist(Workload.Entries(1, 3, 5, 10)));
            wal.Sync();
            info = Small.Write(directory.SnapshotDisk, 30);
            wal.Release(Small.G, new LogIndex(25));
            wal.Sync();
            directory.Retire(retired);
            File.WriteAllText(directory.SnapshotDisk.PathOf(info.FileName), "damaged, and nobody minds");
        }

        for (var start = 0; start < 2; start++)
        {
            using var directory = DataDirectory.Open(Options());
            using var wal = directory.OpenLog(LogOptions);
            directory.ImportSnapshots(wal, directory.OpenRecords(), 1 << 20);
            Assert.Equal([retired], directory.Identity.Retired);
            Assert.Equal([new ShardId(8)], directory.Identity.LateShards.Select(static late => late.Shard));
            Assert.Empty(directory.SnapshotDisk.List());
            Assert.Equal([new GroupId(8)], wal.Groups);
            wal.Sync();
        }
    }

    [Fact]
    [Trait("Hazard", "17")]
    public void Snapshots_without_an_identity_or_without_a_log_are_refused()
    {
        var folder = Path.Combine(DataPath, "snapshots");
        _ = Small.Write(new FileDisk(folder), 30);
        Assert.Contains(
            "holds a snapshot but no identity.json",
            Assert.Throws<DataDirectoryException>(() => DataDirectory.Open(Options())).Message,
            StringComparison.Ordinal);

        Directory.Delete(folder, recursive: true);
        DataDirectory.Open(Options()).Dispose();
        _ = Small.Write(new FileDisk(folder), 30);
        using var directory = DataDirectory.Open(Options());
        Assert.Contains(
            "has had no log yet",
            Assert.Throws<DataDirectoryException>(() => directory.OpenLog(LogOptions)).Message,
            StringComparison.Ordinal);
    }

    private DataDirectoryOptions Options() => new()
    {
        Path = DataPath,
        Node = new NodeId("a"),
        Genesis = new GenesisFlags([], 1, 1),
        ClusterId = 77,
    };
}
