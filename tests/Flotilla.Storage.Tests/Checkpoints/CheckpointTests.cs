using Flotilla.Raft;
using Flotilla.Storage.Checkpoints;
using Flotilla.Testing;
using Flotilla.Topology;

namespace Flotilla.Storage.Tests.Checkpoints;

/// <summary>A durable checkpoint replaces register records of the log, but only those that it holds.</summary>
public sealed class CheckpointTests
{
    private readonly SimulatedDisk _disk = new();

    [Fact]
    public void A_checkpoint_and_the_records_behind_it_are_all_that_there_was_and_segments_are_used_again()
    {
        var (wal, store) = Open();
        Registers.Append(wal, 1, 300);
        Assert.True(wal.SegmentCount > 3);
        var info = Registers.Write(store, 290);
        Assert.Equal(info, store.Find(Registers.G));
        wal.ReleaseRegisters(Registers.G, 290);
        Registers.Append(wal, 301, 303);
        Assert.InRange(wal.SegmentCount, 1, 2);
        _disk.Crash(1);

        (wal, store) = Open();
        Assert.Equal([Registers.G], store.Groups);
        Assert.Equal(info, store.Find(Registers.G));
        Assert.Equal(Registers.Values(303), Registers.Recover(store, wal));
        Assert.Equal((290UL, 303UL), wal.RegisterNumbers(Registers.G));
    }

    [Fact]
    public void A_new_checkpoint_takes_the_place_of_the_one_before()
    {
        var (wal, store) = Open();
        Registers.Append(wal, 1, 9);
        _ = Registers.Write(store, 4);
        var second = Registers.Write(store, 9);
        Assert.Equal([Registers.FileName], _disk.Folder("snapshots").List());
        wal.ReleaseRegisters(Registers.G, 9);
        wal.Sync();
        _disk.Crash(2);
        (wal, store) = Open();
        Assert.Equal(second, store.Find(Registers.G));
        Assert.Equal(Registers.Values(9), Registers.Recover(store, wal));
    }

    [Fact]
    public void An_empty_checkpoint_holds_that_there_is_nothing()
    {
        var (wal, store) = Open();
        Registers.Append(wal, 1, 9);
        _ = Registers.Write(store, 9, []);
        wal.ReleaseRegisters(Registers.G, 9);
        wal.Sync();
        (wal, store) = Open();
        Assert.Empty(Registers.Recover(store, wal));
    }

    [Fact]
    [Trait("Hazard", "27")]
    public void A_crash_between_a_checkpoint_and_the_release_of_its_records_changes_nothing()
    {
        var (wal, store) = Open();
        Registers.Append(wal, 1, 9);
        _ = Registers.Write(store, 7);
        wal.ReleaseRegisters(Registers.G, 7);
        _disk.Crash(1);
        (wal, store) = Open();
        Assert.Equal((0UL, 9UL), wal.RegisterNumbers(Registers.G));
        Assert.Equal(Registers.Values(9), Registers.Recover(store, wal));
        wal.ReleaseRegisters(Registers.G, 7);
        wal.Sync();
        _disk.Crash(1);
        (wal, store) = Open();
        Assert.Equal((7UL, 9UL), wal.RegisterNumbers(Registers.G));
        Assert.Equal(Registers.Values(9), Registers.Recover(store, wal));
    }

    [Fact]
    [Trait("Hazard", "15")]
    [Trait("Hazard", "27")]
    public void Whatever_operation_is_the_last_before_a_crash_nothing_that_was_synced_is_missing()
    {
        for (var operations = 0; ; operations++)
        {
            var completed = false;
            for (ulong seed = 1; seed <= 12; seed++)
            {
                var disk = new SimulatedDisk();
                var (wal, store) = Open(disk);
                Registers.Append(wal, 1, 20);
                _ = Registers.Write(store, 12);
                wal.ReleaseRegisters(Registers.G, 12);
                wal.Sync();
                disk.PowerOffAfter(operations);
                try
                {
                    _ = Registers.Write(store, 19, Registers.Values(19), valuesInBlock: 400_000);
                    wal.ReleaseRegisters(Registers.G, 19);
                    wal.Sync();
                    completed = true;
                }
                catch (PowerOffException)
                {
                }

                disk.Crash(seed);
                (wal, store) = Open(disk);
                Assert.Equal(Registers.Values(20), Registers.Recover(store, wal));
                Assert.Equal([Registers.FileName], disk.Folder("snapshots").List());
            }

            if (completed)
            {
                Assert.InRange(operations, 5, 30);
                return;
            }
        }
    }

    [Fact]
    [Trait("Hazard", "9")]
    [Trait("Hazard", "15")]
    public void A_disk_that_fails_in_any_operation_costs_the_checkpoint_and_nothing_else()
    {
        foreach (var operation in new[]
        {
            DiskOperation.Create, DiskOperation.Write, DiskOperation.Sync, DiskOperation.Rename, DiskOperation.SyncDirectory,
        })
        {
            var disk = new SimulatedDisk();
            var (wal, store) = Open(disk);
            Registers.Append(wal, 1, 9);
            _ = Registers.Write(store, 4);
            wal.ReleaseRegisters(Registers.G, 4);
            wal.Sync();
            disk.Fail(operation);
            var e = Assert.ThrowsAny<IOException>(() => Registers.Write(store, 9));
            Assert.Contains("Simulated failure", e.Message, StringComparison.Ordinal);
            Assert.Equal([Registers.FileName], disk.Folder("snapshots").List());
            var copy = disk.Copy();
            var (again, there) = Open(copy);
            Assert.Equal(Registers.Values(9), Registers.Recover(there, again));

            // The next checkpoint uses a new file, since parts of this one may be missing.
            var info = Registers.Write(store, 9);
            wal.ReleaseRegisters(Registers.G, 9);
            wal.Sync();
            disk.Crash(3);
            (wal, store) = Open(disk);
            Assert.Equal(info, store.Find(Registers.G));
            Assert.Equal(Registers.Values(9), Registers.Recover(store, wal));
        }
    }

    [Fact]
    [Trait("Hazard", "9")]
    public void A_file_that_could_not_be_deleted_goes_with_the_next_checkpoint()
    {
        var (_, store) = Open();
        _disk.Fail(DiskOperation.Sync);
        _disk.Fail(DiskOperation.Delete);
        _ = Assert.Throws<IOException>(() => Registers.Write(store, 4));
        Assert.EndsWith(".registers.tmp", Assert.Single(_disk.Folder("snapshots").List()), StringComparison.Ordinal);
        _ = Registers.Write(store, 4);
        Assert.Equal([Registers.FileName], _disk.Folder("snapshots").List());
    }

    [Fact]
    [Trait("Hazard", "9")]
    public void A_checkpoint_outlives_an_earlier_one_of_its_name_that_could_not_be_deleted()
    {
        var (_, store) = Open();
        _ = Registers.Write(store, 4);
        _disk.Fail(DiskOperation.Delete);
        Assert.Throws<IOException>(() => store.Remove(Registers.G));
        _ = Registers.Write(store, 9);
        store.Create(Registers.G, 12).Dispose();
        Assert.Equal([Registers.FileName], _disk.Folder("snapshots").List());
    }

    [Fact]
    [Trait("Hazard", "27")]
    public void A_checkpoint_that_the_log_relies_on_and_that_is_missing_or_older_is_refused_and_never_taken_for_empty()
    {
        var (wal, store) = Open();
        Registers.Append(wal, 1, 9);
        _ = Registers.Write(store, 4);
        var older = _disk.Content("snapshots/" + Registers.FileName);
        _ = Registers.Write(store, 9);
        wal.ReleaseRegisters(Registers.G, 9);
        wal.Sync();

        _disk.SetContent("snapshots/" + Registers.FileName, older);
        (wal, store) = Open();
        var e = Assert.Throws<CheckpointMissingException>(() => Registers.Recover(store, wal));
        Assert.Contains("begin after number 9", e.Message, StringComparison.Ordinal);
        Assert.Contains("it goes up to 4 only", e.Message, StringComparison.Ordinal);

        _disk.Remove("snapshots/" + Registers.FileName);
        (wal, store) = Open();
        e = Assert.Throws<CheckpointMissingException>(() => Registers.Recover(store, wal));
        Assert.Contains(Registers.FileName, e.Message, StringComparison.Ordinal);
        Assert.Contains("Rebuild this node from its peers", e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void A_checkpoint_from_beyond_the_end_of_the_log_is_refused()
    {
        var (wal, store) = Open();
        Registers.Append(wal, 1, 3);
        _ = Registers.Write(store, 4);
        (wal, store) = Open();
        Assert.Contains(
            "the log has had 3 only",
            Assert.Throws<CheckpointCorruptException>(() => Registers.Recover(store, wal)).Message,
            StringComparison.Ordinal);

        // The checkpoint of a removed group is refused too. Otherwise the group's new records would seem to continue it.
        wal.Forget(Registers.G);
        wal.Sync();
        _ = Assert.Throws<CheckpointCorruptException>(() => Registers.Recover(store, wal));
        store.Remove(Registers.G);
        Assert.Empty(Registers.Recover(store, wal));
        Registers.Append(wal, 1, 2);
        (wal, store) = Open();
        Assert.Equal(Registers.Values(2), Registers.Recover(store, wal));
    }

    [Fact]
    [Trait("Hazard", "11")]
    public void A_flipped_bit_and_a_truncation_anywhere_in_a_checkpoint_are_refused()
    {
        var (wal, store) = Open();
        Registers.Append(wal, 1, 9);
        _ = Registers.Write(store, 9);
        const string name = "snapshots/feed000000000042.registers";
        var content = _disk.Content(name);
        for (var bit = 0; bit < content.Length * 8; bit++)
        {
            content[bit / 8] ^= (byte)(1 << (bit % 8));
            AssertRefused(content);
            content[bit / 8] ^= (byte)(1 << (bit % 8));
        }

        for (var length = 0; length < content.Length; length++)
        {
            AssertRefused(content.AsSpan(0, length));
        }

        AssertRefused([.. content, 0]);
        AssertRefused([.. content[..72], .. content[96..]]);
        _disk.SetContent(name, content);
        (wal, store) = Open();
        Assert.Equal(Registers.Values(9), Registers.Recover(store, wal));

        void AssertRefused(ReadOnlySpan<byte> bytes)
        {
            _disk.SetContent(name, bytes);
            var e = Assert.ThrowsAny<CheckpointCorruptException>(() => Registers.Recover(Registers.Open(_disk.Folder("snapshots")), wal));
            Assert.Contains("move its data directory aside", e.Message, StringComparison.Ordinal);
        }
    }

    [Fact]
    public void A_checkpoint_of_another_group_or_of_another_format_version_is_refused()
    {
        var (_, store) = Open();
        _ = Registers.Write(store, 9);
        var content = _disk.Content("snapshots/" + Registers.FileName);
        _disk.SetContent("snapshots/0000000000000007.registers", content);
        Assert.Contains(
            "not what its name says", Assert.Throws<CheckpointCorruptException>(() => Open()).Message, StringComparison.Ordinal);
        _disk.Remove("snapshots/0000000000000007.registers");

        content[8] = 2;
        System.Buffers.Binary.BinaryPrimitives.WriteUInt32LittleEndian(
            content.AsSpan(60), Crc32C.Compute(0, content.AsSpan(0, 60)));
        _disk.SetContent("snapshots/" + Registers.FileName, content);
        var e = Assert.Throws<CheckpointFormatException>(() => Open());
        Assert.Contains("checkpoint format 2", e.Message, StringComparison.Ordinal);
        Assert.DoesNotContain("Rebuild", e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void The_bytes_of_the_format_are_these()
    {
        // If this fails, you have changed the format. If you meant to, raise CheckpointFormat.Version, and
        // document there how old files are read.
        var header = new byte[CheckpointFormat.HeaderBytes];
        _ = CheckpointFormat.WriteHeader(header, new CheckpointInfo(new GroupId(0x0102030405060708), 9, 0x1122334455667788, 0));
        Assert.Equal(
            "464C545245470D0A0100000000000000" + "08070605040302010900000000000000" + "88776655443322110000000000000000",
            Convert.ToHexString(header.AsSpan(0, 48)));
    }

    [Fact]
    public void Unfinished_files_and_those_of_retired_groups_go_at_a_start_and_snapshots_beside_them_stay()
    {
        var (_, store) = Open();
        _ = Registers.Write(store, 9);
        _ = Registers.Write(store, 3, [1], Registers.Other);
        _disk.SetContent("snapshots/feed000000000042-00000000000000aa.registers.tmp", "cut off"u8);
        var snapshot = Snapshots.Small.Write(_disk.Folder("snapshots"), 5);

        store = CheckpointStore.Open(_disk.Folder("snapshots"), 2, new HashSet<GroupId> { Registers.G });
        Assert.Equal([Registers.Other], store.Groups);
        Assert.Equal(["0000000000000007.registers", snapshot.FileName], _disk.Folder("snapshots").List());
    }

    private (Wal Wal, CheckpointStore Store) Open() => Open(_disk);

    private static (Wal Wal, CheckpointStore Store) Open(SimulatedDisk disk)
    {
        disk.Kill();
        return (Wal.Open(disk.Folder("wal"), Registers.LogOptions), Registers.Open(disk.Folder("snapshots"), (ulong)disk.Operations));
    }
}
