using System.Security.Cryptography;
using System.Text;
using Flotilla.Data.Cache;
using Flotilla.Machines.RocksDb;
using Flotilla.Raft;
using Flotilla.Storage.Records;
using Flotilla.Testing.Waiting;

namespace Flotilla.Storage.Tests.Records;

/// <summary>What the real RocksDB writes: compression, rising keys, and lazy and parallel compactions.</summary>
public sealed class CompactionTests : IDisposable
{
    private const long MiB = 1 << 20;
    private const long GiB = 1 << 30;

    private static readonly RocksSettings WithEightCores = new(64 * MiB, IsLazy: true) { Cores = 8 };

    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("flotilla-records-");

    public void Dispose() => _folder.Delete(recursive: true);

    [Fact]
    public void Commits_and_compactions_compress()
    {
        var value = Encoding.ASCII.GetBytes(RandomNumberGenerator.GetString("ab", 100_000));
        using (var disk = Open())
        {
            // With ample space, blocks may be skipped because of what their thread has written before, also in other tests.
            disk.ReservedBytes = long.MaxValue / 2;
            Write(disk, value, 0, 2);
            Write(disk, value, 1, 3);
            Assert.InRange(disk.Bytes, 50_000, 120_000);
            disk.Compact([], [], CancellationToken.None);
            Assert.InRange(disk.Bytes, 50_000, 120_000);
            Assert.Equal(disk.Bytes / 400_000.0, disk.MeasureCompression(), tolerance: 0.01);
            Assert.InRange(disk.MeasureRange([1], [3]), disk.Bytes * 0.45, disk.Bytes * 0.55);
        }

        using var reopened = Open();
        Assert.Equal(value, reopened.Find([1]));
        Assert.InRange(reopened.MeasureCompression(), 0.12, 0.3);
    }

    [Fact]
    public void Compression_resumes_after_values_that_do_not_shrink()
    {
        const int valueBytes = 4096;
        const int count = 5000;
        using var disk = Open();
        disk.ReservedBytes = -100 * GiB;
        WriteMany(prefix: 0, static () => RandomNumberGenerator.GetBytes(valueBytes));
        var bytesBefore = disk.Bytes;
        WriteMany(prefix: 1, static () => new byte[valueBytes]);
        Assert.InRange(disk.Bytes - bytesBefore, 1, count * valueBytes / 4);

        void WriteMany(byte prefix, Func<byte[]> nextValue) => disk.Commit(batch =>
        {
            for (var i = 0; i < count; i++)
            {
                batch.Put([prefix, (byte)(i >> 8), (byte)i], nextValue());
            }
        });
    }

    [Theory]
    [InlineData("rising", 3), InlineData("scattered", 0), InlineData("rising below another key", 0)]
    public void Only_keys_above_all_others_get_files_that_stay_out_of_compactions(string keys, int keptFiles)
    {
        using var disk = Open();
        var stores = new RecordStores(disk);
        CachedStore[] shards = [stores.Create(), stores.Create(), stores.Create()];
        var value = RandomNumberGenerator.GetBytes(50_000);
        if (keys == "rising below another key")
        {
            Array.ForEach(shards, static shard => shard.Records.Put("z"u8, [], default, 0));
        }

        Checkpoint(1);
        Checkpoint(2);
        disk.Compact([], [], CancellationToken.None);
        var before = LargeFiles();
        Checkpoint(3);
        var added = LargeFiles().Except(before, StringComparer.Ordinal).ToList();
        disk.Compact([], [0, 0, 0, 1], CancellationToken.None); // The catalog, with all that shares or overlaps its files.

        Assert.Equal(keptFiles, LargeFiles().Intersect(added, StringComparer.Ordinal).Count());
        Assert.All(shards, shard => Assert.True(stores.RecordsOf(shard.Records).TryGet(KeyOf(3, 24), out _)));

        byte[] KeyOf(int round, int i) => keys == "scattered" ? [(byte)i, (byte)round] : [(byte)round, (byte)i];

        List<string> LargeFiles() => [.. _folder.GetFiles("*.sst").Where(static one => one.Length > MiB).Select(static one => one.Name)];

        void Checkpoint(int round)
        {
            foreach (var shard in shards)
            {
                shard.Records.Put(KeyOf(round - 1, 23), "late"u8, default, 0);
                for (var i = 0; i < 25; i++)
                {
                    shard.Records.Put(KeyOf(round, i), value, default, 0);
                }
            }

            var checkpoints = Array.ConvertAll(shards, shard => new ReplicaCheckpoint(
                new GroupId(shard.Number), new LogIndex((ulong)round), new Term(1), shard.TakeCheckpoint(), [new byte[1]]));
            stores.Commit(checkpoints);
            Array.ForEach(checkpoints, static checkpoint => checkpoint.Changes.Committed());
        }
    }

    [Fact]
    [Trait("Hazard", "16")]
    public async Task Compactions_stop_being_lazy_when_the_free_space_shrinks()
    {
        using var disk = Open();
        disk.ReservedBytes = -100 * GiB; // As if the disk had that much more space.
        for (var commit = 0; commit < 16; commit++)
        {
            Write(disk, [1], 0, 1);
        }

        Assert.Equal(16, _folder.GetFiles("*.sst").Length);
        disk.ReservedBytes = long.MaxValue / 2;

        // An empty commit applies the options too. An ingestion could keep the old files in use, and so on disk until a later compaction.
        disk.Commit(static _ => { });
        await Eventually.IsTrueAsync(() => _folder.GetFiles("*.sst").Length < 8, "the files are compacted");
    }

    [Theory]
    [InlineData(false, 57, false), InlineData(false, 58, true), InlineData(true, 29, true), InlineData(true, 28, false)]
    public void Lazy_compactions_need_space_in_proportion_to_the_records(bool wasLazy, int spareGiB, bool isLazy) =>
        Assert.Equal(isLazy, new RocksSettings(MiB, wasLazy).ForSpace(spareGiB * GiB, fileBytes: 100 * GiB).IsLazy);

    [Theory]
    [InlineData(48, true), InlineData(140, true), InlineData(150, false)]
    public void Lazy_compactions_need_space_for_a_full_backlog_of_the_largest_new_files(int newFileMiB, bool isLazy) =>
        Assert.Equal(isLazy, WithEightCores.ForSpace(spareBytes: 10 * GiB, fileBytes: 0, newFileMiB * MiB).IsLazy);

    [Theory]
    [InlineData(10, 0, 32), InlineData(10, 1, 192), InlineData(10, 100, 384), InlineData(1000, 1, 256), InlineData(1000, 100, 1024)]
    public void The_first_level_of_lazy_compactions_grows_with_the_records_up_to_a_limit(int cacheMiB, int fileGiB, int levelMiB)
    {
        var settings = new RocksSettings(cacheMiB * MiB, IsLazy: true).ForSpace(1000 * GiB, fileGiB * GiB);
        Assert.Contains(("max_bytes_for_level_base", $"{levelMiB * MiB}"), settings.Changeable);
    }

    [Theory]
    [InlineData(1, 200, 1), InlineData(2, 200, 1), InlineData(8, 200, 4), InlineData(64, 200, 8), InlineData(64, 22, 2)]
    public void Compaction_threads_follow_the_cores_and_the_memory(int cores, int cacheMiB, int threads) =>
        Assert.Equal(threads, new RocksSettings(cacheMiB * MiB, IsLazy: true) { Cores = cores }.Threads);

    [Theory]
    [InlineData(0, 1), InlineData(4607, 1), InlineData(4608, 2), InlineData(5200, 3), InlineData(100_000, 4)]
    public void Each_parallel_compaction_needs_space_of_its_own(int spareMiB, int compactions) =>
        Assert.Equal(compactions, WithEightCores.ForSpace(spareMiB * MiB, fileBytes: 0).ParallelCompactions);

    [Fact]
    [Trait("Hazard", "16")]
    public void Compactions_stop_being_parallel_when_the_free_space_shrinks()
    {
        using var disk = new RocksDisk(_folder.FullName, WithEightCores) { ReservedBytes = long.MaxValue / 2 };
        Write(disk, [1], 0);
        Assert.Contains("  max_background_compactions=1", PresentOptions(), StringComparer.Ordinal);

        disk.ReservedBytes = -100 * GiB;
        Write(disk, [1], 0);
        Assert.Contains("  max_background_compactions=4", PresentOptions(), StringComparer.Ordinal);

        string[] PresentOptions() => File.ReadAllLines(Directory.GetFiles(_folder.FullName, "OPTIONS-*").Max(StringComparer.Ordinal)!);
    }

    private static void Write(RocksDisk disk, byte[] value, params byte[] keys) =>
        disk.Commit(batch => Array.ForEach(keys, key => batch.Put([key], value)));

    private RocksDisk Open() => new(_folder.FullName, MiB);
}
