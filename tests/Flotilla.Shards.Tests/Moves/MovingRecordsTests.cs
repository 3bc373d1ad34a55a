using Flotilla.Data;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Moves;

/// <summary>A source sends its live records while clients write.</summary>
public sealed class MovingRecordsTests
{
    private readonly ChecksummedStore _store = new(new BTree(), 0);
    private readonly KeyImage _keys = new IdempotencyTable().Snapshot();
    private readonly MoveContent _content;

    public MovingRecordsTests()
    {
        Array.ForEach(["a", "b", "c"], Put);
        _content = new MoveContent(_store, SlotEpochs.Of(SlotSet.All, SlotEpoch.First));
        _store.Moving.Add(_content.Records);
    }

    [Fact]
    public void A_record_that_is_written_ahead_of_the_scan_is_sent_once()
    {
        _content.SendAll(_keys);
        Put("b");
        Put("d");
        Assert.Equal("Record a, Record b, Record c, Record d", Sent());
        _content.SendChanges(_keys);
        Assert.Equal("", Sent());
    }

    [Fact]
    public void A_record_that_came_and_went_is_forgotten_unless_it_was_sent_in_between()
    {
        _content.SendAll(_keys);
        Sent();
        Put("job");
        _store.Remove("job"u8);
        _store.Remove("a"u8);
        _content.SendChanges(_keys);
        Put("a");
        Assert.Equal("Record a", Sent());

        _store.Remove("a"u8);
        _content.SendChanges(_keys);
        Assert.Equal("Gone a", Sent());
    }

    [Fact]
    public void Writes_during_a_comparison_make_no_slot_differ()
    {
        var earlier = new MoveContent(_store, SlotEpochs.Of(SlotSet.All, SlotEpoch.First));
        var visits = 100;
        earlier.Compare();
        Assert.Null(earlier.Next(1, ref visits));

        _content.Compare();
        Put("{a}new");
        Assert.Equal("", Sent(() => _store.Remove("b"u8)));
        _content.SendDiffering(earlier.Records.Digests, _keys);
        _content.SendChanges(_keys);
        Assert.Equal("Gone b, Record {a}new", Sent());
    }

    private void Put(string key) => _store.Put(B(key), "v"u8, new Version(1, 0, 1, 0), 0);

    private string Sent(Action? afterEachChunk = null)
    {
        var (items, visits) = (new List<ChunkItem>(), 100);
        while (!_content.IsDone && visits > 0)
        {
            items.AddRange(_content.Next(chunkBytes: 1, ref visits) is { } chunk ? Chunk.Read(chunk) : []);
            afterEachChunk?.Invoke();
        }

        return string.Join(", ", items.Select(static item => $"{item.Kind} {Text(item.Key)}"));
    }
}
