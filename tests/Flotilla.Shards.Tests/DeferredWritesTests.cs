using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Records;
using Flotilla.Testing.Records;
using Flotilla.Topology;
using Record = Flotilla.Data.Record;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests;

public sealed class DeferredWritesTests
{
    [Theory]
    [InlineData(4, 10)]
    [InlineData(250, 3000)]
    public void Deferring_changes_no_record_count_or_checksum(int names, int stepsOfEntry)
    {
        var direct = new ChecksummedStore(new BTree(), 0);
        var deferring = new ChecksummedStore(new RecordCache(new CheckedSlabs()), 0);
        var random = new Random(1);
        for (var step = 1; step <= 6000; step++)
        {
            byte[] name = [.. "{redis:1}"u8, (byte)random.Next(names)];
            var (key, expiresAtMs) = random.Next(2) == 0 ? (name, random.Next(2)) : (HiddenKeys.Of(HiddenKind.Page, name), 0);
            var record = new Record(key, new byte[random.Next(1, 50)], new Version(1, 0, (ulong)step, 0), expiresAtMs);
            Assert.Equal((direct.TryGet(key, out var one), one.Version), (deferring.TryGet(key, out var other), other.Version));
            switch (random.Next(8))
            {
                case 0:
                    Assert.Equal(direct.Remove(key), deferring.Remove(key));
                    break;
                case 1:
                    direct.Put(record);
                    deferring.Put(record);
                    break;
                default:
                    direct.Put(record);
                    deferring.PutDeferred(record);
                    break;
            }

            if (step % stepsOfEntry == 0)
            {
                Assert.Equal(EndEntry(direct), EndEntry(deferring));
            }
        }
    }

    [Fact]
    public void A_page_that_is_written_often_waits_for_the_checkpoint_once()
    {
        var cache = new RecordCache(new CheckedSlabs());
        var store = new ChecksummedStore(cache, 0);
        for (var entry = 0; entry < 100; entry++)
        {
            store.PutDeferred(new Record(HiddenKeys.Of(HiddenKind.Page, "{a}"u8), new byte[900 + entry], default, 0));
            store.WriteDeferred();
        }

        Assert.InRange(cache.UnwrittenBytes, 1000, 20_000);
        Assert.Equal(999, Assert.Single(cache.TakeCheckpoint().Changes).Record.Value.Length);

        // Neither the writer's memory nor a later write may reach a checkpoint that has begun.
        var page = new Record(HiddenKeys.Of(HiddenKind.Page, "{a}"u8), default, default, 0);
        var reused = "first"u8.ToArray();
        store.PutDeferred(page with { Value = reused });
        store.WriteDeferred();
        var begun = cache.TakeCheckpoint();
        "later"u8.CopyTo(reused);
        store.PutDeferred(page with { Value = reused });
        store.WriteDeferred();
        Assert.Equal("first"u8, Assert.Single(begun.Changes).Record.Value.Span);
    }

    private static object EndEntry(ChecksummedStore store)
    {
        var visited = new ChangeSet(store).StoredKeysOf([], EntryLimits.Default).Count;
        store.WriteDeferred();
        store.EndEntry(default, 0, counts: true);
        return (visited, store.Checksum, store.Counts.Hidden, store.Counts.Databases.Total, store.Counts.BytesOf(Slot.Of("{redis:1}"u8)));
    }
}
