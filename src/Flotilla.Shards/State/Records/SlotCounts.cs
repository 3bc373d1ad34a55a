using System.Runtime.InteropServices;
using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Records;

/// <summary>
/// Counts the records and bytes in each slot. During a slot move, a shard also stores records of slots that it does not own, so the totals
/// of its store would not give the number of its own records.
/// </summary>
internal sealed class SlotCounts
{
    private readonly Dictionary<ushort, (long Records, long Bytes)> _counts = [];

    /// <summary>The counts of the records that belong to Redis databases.</summary>
    public DatabaseCounts Databases { get; } = new();

    /// <summary>
    /// The number of hidden records: internal ones, such as the pages of large collections. They add to the bytes of their slot and
    /// database, but not to the number of keys.
    /// </summary>
    public RecordCount Hidden { get; private set; }

    /// <summary>Counts the change of any record.</summary>
    public void Add(Slot slot, ReadOnlySpan<byte> key, RecordCount change)
    {
        if (HiddenRange.Contains(key))
        {
            Hidden = Hidden.Plus(change with { Bytes = 0 });
            change = new RecordCount(Keys: 0, Expiring: 0, change.Bytes);
            key = HiddenKeys.TagAndNameOf(key); // This part of a hidden key shows which database it belongs to.
        }

        Add(slot, change.Keys, change.Bytes);
        Databases.Add(slot, key, change);
    }

    public void Add(Slot slot, long records, long bytes)
    {
        if (records != 0 || bytes != 0)
        {
            ref var count = ref CollectionsMarshal.GetValueRefOrAddDefault(_counts, slot.Value, out _);
            count = (count.Records + records, count.Bytes + bytes);
            if (count == default)
            {
                _counts.Remove(slot.Value);
            }
        }
    }

    /// <summary>
    /// The number of records for a scan that counts (<see cref="ScanPage.Count"/>): those of its Redis database if its prefix names one,
    /// and otherwise those in these slots. Null if only reading the records can tell.
    /// </summary>
    public long? Of(SlotSet slots, in ScanRequest request)
    {
        if (RedisDatabase.PrefixLength(request.Prefix.Span) > 0)
        {
            return Databases.KeysOf(request.Prefix.Span);
        }

        var records = _counts.Sum(count => slots.Contains(new Slot(count.Key)) ? count.Value.Records : 0);
        return request.CountsNoDatabases ? records - Databases.KeysIn(slots) : records;
    }

    /// <summary>The space that a slot's records take.</summary>
    public long BytesOf(Slot slot) => _counts.TryGetValue(slot.Value, out var count) ? RecordMemory.Of(count.Bytes, count.Records) : 0;

    /// <summary>The bytes of the keys and values in some slots.</summary>
    public long ContentBytesOf(SlotSet slots) => slots.Slots().Sum(slot => _counts.GetValueOrDefault(slot.Value).Bytes);

    /// <summary>Encodes all counts for a checkpoint (<c>Head</c>).</summary>
    public byte[] ToArray()
    {
        var to = new EncodedWriter();
        to.Varint((ulong)_counts.Count);
        foreach (var (slot, (records, bytes)) in _counts)
        {
            to.Varint(slot);
            to.Varint((ulong)records);
            to.Varint((ulong)bytes);
        }

        to.Varint((ulong)Hidden.Keys);
        to.Varint((ulong)Hidden.Expiring);
        Databases.Write(to);
        return to.ToArray();
    }

    /// <summary>Adds what <see cref="ToArray"/> has encoded.</summary>
    public void Read(ReadOnlyMemory<byte> encoded)
    {
        var from = new EncodedReader<MalformedImageException>(encoded);
        for (var left = from.Int32(0, Slot.Count); left > 0; left--)
        {
            var slot = new Slot((ushort)from.Varint(Slot.Count - 1));
            var records = (long)from.Varint(long.MaxValue);
            var bytes = (long)from.Varint(long.MaxValue);
            Add(slot, records, bytes);
        }

        Hidden = new RecordCount((long)from.Varint(long.MaxValue), (long)from.Varint(long.MaxValue), 0);
        Databases.Read(ref from);
    }
}
