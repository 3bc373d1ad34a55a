using System.Text;
using Flotilla.Data.Cache;
using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Storage.Records;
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
            disk.Compact([0], [255]);
            Assert.Equal("a=1 b= c=3", Text(view));
            Assert.Equal("1"u8.ToArray(), view.Find("a"u8));
        }

        using var again = Open();
        Assert.Equal(("b= c=4 d=5", "c=4", ""), (Text(again), Text(again, "bb", "d"), Text(again, "d", "b")));
        Assert.Null(again.Find("a"u8));
        Assert.Empty(again.Find("b"u8)!);
        Assert.False(again.IsBehind);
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
        var (stores, cache) = (new RecordStores(disk), new RecordCache());
        cache.Put(Enumerable.Repeat(byte.MaxValue, RecordCache.MaxKeyBytes).ToArray(), new byte[3 << 20], Version.Never, long.MaxValue);
        cache.Put([0], [], Version.None, 0);
        var checkpoint = Checkpoint(stores.Create(), 1, cache);
        stores.Commit(checkpoint);
        cache.Committed(checkpoint.Records);
        Assert.Empty(cache.TakeCheckpoint().Changes);
        Assert.Equal(RecordLines.Of(cache), RecordLines.Of(cache.TakeCheckpoint().Over(stores.RecordsOf(checkpoint.Store))));
    }

    [Fact]
    public void Replaced_unfinished_and_removed_stores_leave_nothing_and_never_return()
    {
        using var disk = Open();
        var (stores, cache) = (new RecordStores(disk), new RecordCache());
        cache.Put("k"u8, new byte[1 << 20], default, 0);
        uint[] numbers = [stores.Create(), stores.Create(), stores.Create(), stores.Create()];
        Array.ForEach(numbers, store => stores.Import(store, cache.TakeCheckpoint()));
        stores.Abandon(numbers[2]);
        stores.Commit(Checkpoint(numbers[0], 1, cache));
        stores.Commit(Checkpoint(numbers[1], 2, cache));
        Assert.All([1, 3], kept => Assert.True(stores.RecordsOf(numbers[kept]).TryGet("k"u8, out _)));
        Assert.All([0, 2], dropped => Assert.Throws<IOException>(() => stores.RecordsOf(numbers[dropped]).TryGet("k"u8, out _)));
        Assert.Throws<InvalidOperationException>(() => stores.Commit(Checkpoint(numbers[0], 3, cache)));
        Assert.Throws<InvalidOperationException>(() => stores.Commit(Checkpoint(numbers[1], 1, cache)));

        stores = new RecordStores(disk);
        Assert.DoesNotContain(stores.Create(), numbers);
        stores.Remove(Group);
        Array.ForEach(numbers, stores.Compact);
        Assert.Equal("", Text(disk));
        Assert.InRange(disk.Bytes, 0, 20_000);
    }

    [Fact]
    public void The_format_stays()
    {
        using var disk = Open();
        var (stores, cache) = (new RecordStores(disk), new RecordCache());
        cache.Put("k"u8, "v"u8, new Version(1, 2, 300, 4), 5);
        stores.Commit(Checkpoint(stores.Create(), 9, cache));
        Assert.Equal(
            "00000000FFFFFFFFFFFFFFFF=01010901010201 000000010000000000=AA 00000001016B=0102AC02040576",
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

    private static ReplicaCheckpoint Checkpoint(uint store, ulong index, RecordCache cache) =>
        new(Group, store, new LogIndex(index), new Term(1), [[0xAA]], cache.TakeCheckpoint());
}

/// <summary>The stand-in.</summary>
public sealed class SimulatedRecordDiskTests : RecordDiskContract, IDisposable
{
    private readonly SimulatedRecordDisk _disk = new();

    public void Dispose() => _disk.Dispose();

    protected override IRecordDisk Open() => _disk;
}
