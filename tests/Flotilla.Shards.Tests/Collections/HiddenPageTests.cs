using Flotilla.Data;
using Flotilla.Redis;
using Flotilla.Shards.Admission;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.State.Watching;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Image;
using Flotilla.Shards.Tests.Redis;
using Flotilla.Topology;

namespace Flotilla.Shards.Tests.Collections;

/// <summary>Pages live as long as their collection, and clients never see them.</summary>
[Trait("Hazard", "76")]
public sealed class HiddenPageTests
{
    private static readonly string Items = string.Join(' ', Enumerable.Range(0, 2000).Select(static i => $"{i:D40}"));
    private static readonly byte[] Key = Words.B("{redis:1}k");

    private readonly TwoReplicas _replicas = new();

    public HiddenPageTests() => Assert.Equal(":2000", _replicas.Run($"RPUSH k {Items}"));

    [Theory]
    [InlineData("DEL k")]
    [InlineData("SET k v")]
    [InlineData("PEXPIRE k 1")]
    [InlineData("LTRIM k 1000 1001")]
    [InlineData("LPOP k 2000")]
    [InlineData("LPOP k 100", "KEYS *", "RPOP k", "FLUSHDB")]
    [InlineData("RENAME k l", "LTRIM l 500 1500", "COPY l k", "RENAME k l", "DEL l")]
    [InlineData("SADD s a", "SUNIONSTORE k s")]
    public void No_page_outlives_its_collection(params string[] commands)
    {
        Assert.DoesNotContain("-", _replicas.Multi(commands), StringComparison.Ordinal);
        _replicas.NowMs++;
        _replicas.Apply();
        Assert.Equal(0, _replicas.CollectGarbage());
    }

    [Theory]
    [InlineData(CommandKind.Put)]
    [InlineData(CommandKind.Delete)]
    [InlineData(CommandKind.Atomic)]
    public void Other_protocols_leave_no_page_either(CommandKind kind)
    {
        var (put, delete) = (Command.Put(Key, Key), Command.Delete(Key));
        _replicas.Apply(kind == CommandKind.Put ? put : kind == CommandKind.Delete ? delete : Command.Atomic([delete, put]));
        Assert.Equal(0, _replicas.CollectGarbage());
    }

    [Theory]
    [InlineData("RPUSH k a")]
    [InlineData("SET k v", "DEL k")]
    public void Nor_does_a_collection_that_has_expired_and_is_not_removed_yet(params string[] commands)
    {
        _replicas.Apply([.. Enumerable.Range(0, StateMachine.MaxExpiredPerEntry).Select(static i => Command.Put(Words.B($"{i}"), Key, 1))]);
        _replicas.Run("PEXPIRE k 2");
        _replicas.NowMs += 2;
        _replicas.Multi(commands);
        _replicas.Apply();
        Assert.Equal(0, _replicas.CollectGarbage());
    }

    [Fact]
    public void A_new_name_or_expiry_keeps_the_pages()
    {
        var pages = _replicas.CollectGarbage();
        _replicas.Apply(Command.Expire(Key, 1000));
        _replicas.Multi("PERSIST k", "EXPIRE k 10", "RENAME k l", "SET k v");
        Assert.Equal(pages, _replicas.CollectGarbage());
        Assert.Equal($"\"{1234:D40}\"", _replicas.Run("LINDEX l 1234"));
    }

    [Fact]
    public void A_delete_reads_no_page_and_later_entries_remove_a_part_each()
    {
        _replicas.Multi([.. Enumerable.Repeat($"RPUSH k {Items}", 20)]);
        var (pages, reads) = (_replicas.CollectGarbage(), _replicas.DiskReads);
        _replicas.Run("DEL k");
        Assert.InRange(_replicas.DiskReads - reads, 0, 2);
        _replicas.NowMs++;
        _replicas.Apply();
        Assert.InRange(pages - _replicas.Warm.Store.Counts.Hidden.Keys, 1, StateMachine.MaxExpiredPerEntry);
        Assert.Equal(_replicas.Warm.Store.Counts.Hidden, Images.Restored(_replicas.Warm).Store.Counts.Hidden);
        Assert.Equal((0, 0), (_replicas.CollectGarbage(), _replicas.Warm.Records.Bytes));
    }

    [Fact]
    public void Scans_counts_and_watches_show_only_keys()
    {
        byte[] behind = [0xFF, 0xFF];
        var (events, seen) = (_replicas.Warm.Events = new EventLog(1 << 20, default), new List<ShardEvent>());
        _replicas.Run("LSET k 1000 v");
        _replicas.Apply(Command.Put(behind, new byte[5000]));
        Assert.True(events.Read(EventPosition.Zero, _replicas.Warm.LastApplied, default, 1 << 20, 1 << 20, seen, out _));
        Assert.Equal([Key, behind], seen.Select(static one => one.Key.ToArray()));

        var (scan, page, empty) = (Words.ScanOf() with { Counts = true }, default(ScanPage), default(EmptyRange));
        _replicas.Until(() => (page = _replicas.Cold.TryScan(scan, stale: false, 0, ref empty)) is not null);
        Assert.Equal([Key, behind], page!.Records.Select(static one => one.Key.ToArray()));
        Assert.Equal(2, page.Count);
    }

    [Fact]
    public void A_move_reads_only_the_pages_of_its_slots()
    {
        Assert.Equal((_replicas.Warm.Records.Count, 10), (VisitedIn(Slot.Of(Key)), VisitedIn(default)));

        long VisitedIn(Slot slot)
        {
            var content = new MoveContent(_replicas.Warm.Store, SlotEpochs.Of(SlotSet.Of([slot]), SlotEpoch.First));
            content.Compare();
            for (var visits = 10; !content.IsDone; visits = 10)
            {
                _ = content.Next(1000, ref visits);
            }

            return content.Visited;
        }
    }

    [Fact]
    public void No_request_names_a_page()
    {
        var (first, options) = (new KeysOf(1), new ReplicaOptions());
        _replicas.Warm.Records.Visit(HiddenRange.Mark, ref first);
        var page = first.Keys[0];
        Assert.Empty(_replicas.Warm.Scan(Words.ScanOf() with { Keys = [page] }).Records);
        Assert.Empty(_replicas.Warm.Scan(Words.ScanOf() with { Prefix = page }).Records);
        Assert.Equal(HiddenKeys.Refusal, CommandRules.Refusal(Command.Delete(page)));
        var atomic = Command.Atomic([Command.Delete(Key), Command.Delete(page)]);
        Assert.Equal(ResultCode.BadRequest, RequestRules.Refusal(atomic, options, out _));
        Assert.Equal(ResultCode.BadRequest, RequestRules.Refusal(RedisBatch.Of([[Words.B("DEL"), Key, page]], []), options, out _));
    }
}
