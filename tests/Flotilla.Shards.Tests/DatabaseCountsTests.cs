using Flotilla.Data;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests;

public sealed class DatabaseCountsTests
{
    private readonly ChecksummedStore _store = new(new BTree(), 0);

    [Fact]
    public void Counts_follow_each_write_and_removal()
    {
        Put("{redis:1}a", "long value", expiresAtMs: 5);
        Put("{redis:1}a", "v");
        Put("{redis:1}b", "v", expiresAtMs: 5);
        Put("{redis:2}a");
        Put("x{redis:1}");
        Put("{redis:0}a");
        _store.Remove("{redis:2}a"u8);
        _store.Remove("{redis:2}none"u8);
        Assert.All(LiveAndRestored(), static counts =>
        {
            Assert.Equal([new DatabaseSize("1", new RecordCount(2, 1, 22))], counts.Databases.Shown(SlotSet.All));
            Assert.Empty(counts.Databases.Shown(SlotSet.Empty));
            Assert.Equal(RecordMemory.Of(32, 3), counts.BytesOf(Slot.Of("{redis:1}"u8)));
            Assert.Equal(4, counts.Of(SlotSet.All, ScanRequest.Nothing));
            Assert.Equal(2, counts.Of(SlotSet.All, ScanRequest.Nothing with { CountsNoDatabases = true }));
        });
    }

    [Fact]
    public void Invented_databases_take_bounded_memory_and_make_no_count_wrong()
    {
        for (var i = 0; i < DatabaseCounts.MaxCounted; i++)
        {
            Put($"{{redis:x{i}}}k");
        }

        Put("{redis:late}a");
        _store.Remove("{redis:x0}k"u8);
        Put("{redis:late}b");
        Put("{redis:x0}k");
        Put("{redis:15}");
        Assert.All(LiveAndRestored(), static counts =>
        {
            Assert.Null(counts.Databases.KeysOf("{redis:late}"u8));
            Assert.Equal((1, 0), (counts.Databases.KeysOf("{redis:15}"u8), counts.Databases.KeysOf("{redis:none}"u8)));
            Assert.Equal(0, counts.Of(SlotSet.All, ScanRequest.Nothing with { CountsNoDatabases = true }));
            Assert.True(counts.Databases.Shown(SlotSet.All) is [{ Name: "15" }, ..] and { Length: DatabaseCounts.MaxShown });
        });
    }

    private void Put(string key, string value = "", long expiresAtMs = 0) =>
        _store.Put(B(key), B(value), new Version(1, 0, 1, 0), expiresAtMs);

    private SlotCounts[] LiveAndRestored()
    {
        var restored = new SlotCounts();
        restored.Read(_store.Counts.ToArray());
        return [_store.Counts, restored];
    }
}
