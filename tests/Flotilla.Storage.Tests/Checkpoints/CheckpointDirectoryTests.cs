using Flotilla.Storage.Checkpoints;
using Flotilla.Storage.Identity;
using Flotilla.Topology;

namespace Flotilla.Storage.Tests.Checkpoints;

/// <summary>Checkpoints in a real data directory.</summary>
public sealed class CheckpointDirectoryTests : IDisposable
{
    private static readonly WalOptions LogOptions = new() { SegmentBytes = 4 << 10 };
    private readonly string _root = Directory.CreateTempSubdirectory("flotilla-checkpoints-").FullName;

    private string DataPath => Path.Combine(_root, "data");

    public void Dispose() => Directory.Delete(_root, recursive: true);

    [Fact]
    [Trait("Hazard", "27")]
    public void A_checkpoint_and_the_records_behind_it_are_there_at_the_next_start_and_a_missing_one_is_refused()
    {
        for (var start = 0; start < 3; start++)
        {
            using var directory = DataDirectory.Open(Options());
            using var wal = directory.OpenLog(LogOptions);
            if (start == 2)
            {
                File.Delete(directory.SnapshotDisk.PathOf(Registers.FileName));
                var e = Assert.Throws<CheckpointMissingException>(() => directory.OpenCheckpoints(wal));
                Assert.Contains(Path.Combine(DataPath, "snapshots", Registers.FileName), e.Message, StringComparison.Ordinal);
                return;
            }

            var store = directory.OpenCheckpoints(wal);
            if (start == 0)
            {
                Registers.Append(wal, 1, 300);
                _ = Registers.Write(store, 290);
                wal.ReleaseRegisters(Registers.G, 290);
                wal.Sync();
            }

            Assert.Equal(Registers.Values(300), Registers.Recover(store, wal));
        }
    }

    [Fact]
    [Trait("Hazard", "20")]
    public void What_is_left_of_a_retired_shard_is_removed_at_the_next_start_and_asked_for_nothing()
    {
        using (var directory = DataDirectory.Open(Options()))
        using (var wal = directory.OpenLog(LogOptions))
        {
            var store = directory.OpenCheckpoints(wal);
            Registers.Append(wal, 1, 30);
            _ = Registers.Write(store, 20);
            wal.ReleaseRegisters(Registers.G, 20);
            wal.Sync();
            directory.Retire(new RetiredShard(new ShardId(7), Registers.G));
            File.WriteAllText(directory.SnapshotDisk.PathOf(Registers.FileName), "damaged, and nobody minds");
        }

        for (var start = 0; start < 2; start++)
        {
            using var directory = DataDirectory.Open(Options());
            using var wal = directory.OpenLog(LogOptions);
            Assert.Empty(directory.OpenCheckpoints(wal).Groups);
            Assert.Empty(directory.SnapshotDisk.List());
            Assert.Empty(wal.Groups);
            wal.Sync();
        }
    }

    private DataDirectoryOptions Options() =>
        new() { Path = DataPath, Node = new Raft.NodeId("n1"), Genesis = GenesisFlags.Unknown, ClusterId = 5 };
}
