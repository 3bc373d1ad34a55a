using System.Text;
using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Storage.Records;
using Flotilla.Testing;
using Flotilla.Testing.Records;
using Version = Flotilla.Data.Version;

namespace Flotilla.Storage.Tests.Records;

/// <summary>What RocksDB and the simulator's stand-in both do.</summary>
public abstract class RecordDiskContract
{
    private static readonly GroupId Group = new(ulong.MaxValue);

    /// <summary>Opens the test's disk, as a new process does.</summary>
    protected abstract IRecordDisk Open();

    [Fact]
    public void Commits_stay_and_a_view_does_not_see_later_ones()
    {
        using (var disk = Open())
        {
            Put(disk, "a=1", "b=", "c=3");
            using var view = disk.TakeView();
            disk.Commit(static batch => batch.Delete("a"u8));
            disk.Commit(static _ => { });
            Put(disk, "c=4", "d=5");
            disk.Compact([], [], CancellationToken.None);
            Assert.Equal("a=1 b= c=3", Text(view));
            Assert.Equal("1"u8.ToArray(), view.Find("a"u8));
        }

        using var again = Open();
        Assert.Equal(("b= c=4 d=5", "c=4", ""), (Text(again), Text(again, "bb", "d"), Text(again, "d", "b")));
        Assert.Null(again.Find("a"u8));
        Assert.Empty(again.Find("b"u8)!);
        Assert.Equal(CompactionBacklog.Usual, again.Backlog);
    }

    [Fact]
    public void A_view_stays_the_same_among_commits_that_overlap_nothing()
    {
        using var disk = Open();
        Put(disk, "a=1");
        Put(disk, "b=2");
        using var view = disk.TakeView();
        Put(disk, "c=3");
        Put(disk, "b=4");
        disk.Compact([], [], CancellationToken.None);
        Assert.Equal(("a=1 b=2", "a=1 b=4 c=3"), (Text(view), Text(disk)));
    }

    [Fact]
    public void A_deleted_range_spares_the_writes_of_its_own_commit()
    {
        using var disk = Open();
        Put(disk, "a=1", "b=2", "c=3", "d=4");
        disk.Commit(static batch =>
        {
            batch.Put("c"u8, "new"u8);
            batch.DeleteRange("b"u8, "d"u8);
            batch.DeleteRange("z"u8, "a"u8);
        });
        Assert.Equal("a=1 c=new d=4", Text(disk));
    }

    [Fact]
    public void A_commit_of_several_files_has_the_effect_of_one()
    {
        using var disk = Open();
        Put(disk, "a=1", "c=2", "e=3", "g=4");
        using var view = disk.TakeView();
        disk.Commit(static batch =>
        {
            batch.BeginFile();
            batch.Delete("a"u8);
            batch.BeginFile();
            batch.Put("b"u8, "5"u8);
            batch.BeginFile();
            batch.DeleteRange("c"u8, "g"u8);
            batch.BeginFile();
            batch.Put("d"u8, "6"u8);
            batch.BeginFile();
        });
        Assert.Equal(("a=1 c=2 e=3 g=4", "b=5 d=6 g=4"), (Text(view), Text(disk)));
    }

    [Fact]
    public void A_commit_whose_keys_do_not_rise_has_no_effect()
    {
        using var disk = Open();
        Assert.Throws<ArgumentException>(() => Put(disk, "a=1", "b=2", "b=3"));
        Put(disk, "c=3");
        Assert.Equal("c=3", Text(disk));
    }

    [Fact]
    [Trait("Hazard", "14")]
    [Trait("Hazard", "27")]
    public void Each_start_finds_the_last_checkpoint_and_refuses_one_that_is_older_than_the_log()
    {
        for (var last = 1UL; last < 9; last++)
        {
            using var disk = Open();
            new NumberedCheckpoints(disk, 50).WriteNext();
            Assert.True(new NumberedCheckpoints(disk, 50).IsWhole(last));
            Assert.Throws<DamagedRecordsException>(() => new NumberedCheckpoints(disk, 50).IsWhole(last + 1));
        }
    }

    [Fact]
    public void The_largest_records_come_back_as_they_were()
    {
        using var disk = Open();
        var stores = new RecordStores(disk);
        var cache = stores.Create().Records;
        cache.Put(Enumerable.Repeat(byte.MaxValue, RecordCache.MaxKeyBytes).ToArray(), new byte[3 << 20], Version.Never, long.MaxValue);
        cache.Put([0], [], Version.None, 0);
        var checkpoint = Checkpoint(cache, 1);
        stores.Commit(checkpoint);
        checkpoint.Changes.Committed();
        Assert.Empty(cache.TakeCheckpoint().Changes);
        Assert.Equal(RecordLines.Of(cache), RecordLines.Of(cache.TakeCheckpoint().Over(stores.RecordsOf(cache))));
    }

    [Fact]
    public void Replaced_unfinished_and_removed_stores_leave_nothing_and_never_return()
    {
        using var disk = Open();
        var stores = new RecordStores(disk);
        var caches = Enumerable.Range(0, 4).Select(_ => stores.Create().Records).ToList();
        caches.ForEach(static cache => cache.Put("k"u8, new byte[1 << 20], default, 0));
        caches.ForEach(cache => stores.Commit(Checkpoint(cache, 1) with { Head = null }));
        stores.Abandon(caches[2].Store!.Number);
        stores.Commit(Checkpoint(caches[0], 1));
        stores.Commit(Checkpoint(caches[1], 2));
        Assert.All([1, 3], kept => Assert.True(stores.RecordsOf(caches[kept]).TryGet("k"u8, out _)));
        Assert.All([0, 2], dropped => Assert.Throws<IOException>(() => stores.RecordsOf(caches[dropped]).TryGet("k"u8, out _)));
        Assert.Throws<InvalidOperationException>(() => stores.Commit(Checkpoint(caches[0], 3)));
        Assert.Throws<InvalidOperationException>(() => stores.Commit(Checkpoint(caches[1], 1)));
        Assert.Throws<DamagedRecordsException>(() => new RecordStores(disk, new Incarnation(7)));

        stores = new RecordStores(disk);
        Assert.Equal(5u, stores.Create().Number);
        stores.Remove(Group);
        stores.Commit();
        disk.Compact([], [], CancellationToken.None);
        Assert.Equal("", Text(disk));
        Assert.InRange(disk.Bytes, 0, 20_000);
    }

    [Fact]
    public void The_format_stays_and_a_cleared_index_leaves_nothing()
    {
        using var disk = Open();
        var stores = new RecordStores(disk, new Incarnation(7));
        var cache = stores.Create().Records;
        cache.Put("k"u8, "v"u8, new Version(1, 2, 300, 4), 5);
        cache.OpenIndex(KeySpace.Expiry).Add("e"u8);
        cache.OpenIndex(KeySpace.Staged).Add("s"u8);
        stores.Commit(Checkpoint(cache, 8));
        cache.OpenIndex(KeySpace.Staged).Clear();
        stores.Commit(Checkpoint(cache, 9));
        Assert.Equal(
            "00000000FFFFFFFFFFFFFFFF=0107010901010102020101050000 000000010000000000=AA 00000001016B=0102AC02040576 "
                + "000000010265=0000000000",
            Text(disk, show: Convert.ToHexString));
    }

    protected static void Put(IRecordDisk disk, params string[] pairs) => disk.Commit(batch => Array.ForEach(
        pairs, pair => batch.Put(Encoding.ASCII.GetBytes(pair.Split('=')[0]), Encoding.ASCII.GetBytes(pair.Split('=')[1]))));

    protected static string Text(IDiskView view, string from = "", string end = "~", Func<byte[], string>? show = null)
    {
        var pairs = new List<string>();
        show ??= Encoding.ASCII.GetString;
        view.Read(Encoding.ASCII.GetBytes(from), Encoding.ASCII.GetBytes(end), (key, value) =>
        {
            pairs.Add($"{show(key.ToArray())}={show(value.ToArray())}");
            return true;
        });
        return string.Join(' ', pairs);
    }

    private static ReplicaCheckpoint Checkpoint(RecordCache cache, ulong index) =>
        new(Group, new LogIndex(index), new Term(1), cache.Store!.TakeCheckpoint(), [new byte[] { 0xAA }]);
}

/// <summary>The stand-in.</summary>
public sealed class SimulatedRecordDiskTests : RecordDiskContract
{
    private readonly SimulatedDisk _disk = new();

    protected override IRecordDisk Open() => new SimulatedRecordDisk(_disk);
}
