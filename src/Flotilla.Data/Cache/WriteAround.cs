using System.Runtime.InteropServices;

namespace Flotilla.Data.Cache;

/// <summary>
/// Lets writes of uncached keys bypass the tree of a <see cref="RecordCache"/>, so that they evict nothing. A write needs the record that
/// it replaces, for counts, quotas and the expiry index. This table holds that record from its disk read until the write, and then the
/// new record until the next eviction.
/// </summary>
/// <remarks>
/// Every record in the table is current. It is added only if its key has not changed since the disk read began, and every change of a
/// key must call <see cref="Apply"/> or <see cref="Remove"/>.
/// </remarks>
internal sealed class WriteAround
{
    private const int BytesBesideRecord = 200;

    /// <summary>The table is full at the cache's limits divided by this number. That is twice what a replica reads ahead.</summary>
    private const int LimitDivisor = 4;

    // The record of a key that has none is null. The period is the one in which the key was added.
    private readonly Dictionary<ReadOnlyMemory<byte>, (Record? Record, int Period)> _records = new(SameBytes.Instance);
    private readonly List<ReadOnlyMemory<byte>> _usedKeys = [];
    private int _period;
    private long _bytes;

    /// <summary>Takes the answer of a read for a write. False if the answer belongs into the tree instead.</summary>
    public bool TryAdd(RecordRead read, List<Record> answer)
    {
        var key = read.Range.From;
        Record? record = answer is [var found] ? found : null;
        var maxBytes = Math.Min(read.Cache.MaxBytes, read.Cache.MaxLongBytes) / LimitDivisor;
        var fits = _bytes <= maxBytes && record is not { Value.Length: >= Record.LongBytes };

        // The answer for a key with an unwritten change is outdated. Such a key is also worth caching, since it is written repeatedly.
        if (!read.WritesAround || !fits || read.Unwritten.Value!.HasChangeOf(key))
        {
            return false;
        }

        if (_records.TryAdd(key, (record, _period)))
        {
            _bytes += BytesOf(key, record);
        }

        return true;
    }

    public bool Contains(ReadOnlySpan<byte> key) =>
        _records.Count > 0 && _records.GetAlternateLookup<ReadOnlySpan<byte>>().ContainsKey(key);

    /// <summary>False if the table lacks the key. Otherwise the result is its record, or null, and the key counts as used.</summary>
    public bool TryUse(ReadOnlySpan<byte> key, out Record? record)
    {
        if (_records.Count == 0 || !_records.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(key, out var storedKey, out var entry))
        {
            record = null;
            return false;
        }

        _usedKeys.Add(storedKey);
        record = entry.Record;
        return true;
    }

    /// <summary>Replaces the record of a key that is in the table. Returns by how much the number and size of all records grow.</summary>
    public (int Count, long Bytes) Apply(in Change change)
    {
        ref var entry = ref CollectionsMarshal.GetValueRefOrNullRef(_records, change.Record.Key);
        var old = entry.Record;
        entry.Record = change.IsRemoval ? null : change.Record;
        _usedKeys.Add(change.Record.Key);

        var countGrowth = (change.IsRemoval ? 0 : 1) - (old is null ? 0 : 1);
        var valueGrowth = ValueBytesOf(entry.Record) - ValueBytesOf(old);
        _bytes += valueGrowth;
        return (countGrowth, (countGrowth * change.Key.Length) + valueGrowth);
    }

    public void Remove(ReadOnlySpan<byte> key)
    {
        if (_records.Count > 0 && _records.GetAlternateLookup<ReadOnlySpan<byte>>().Remove(key, out _, out var entry))
        {
            _bytes -= BytesOf(key, entry.Record);
        }
    }

    /// <summary>Removes the keys whose commands have run.</summary>
    public void RemoveUsed()
    {
        foreach (var key in _usedKeys)
        {
            Remove(key.Span);
        }

        _usedKeys.Clear();
    }

    /// <summary>Removes the keys that were here at the last call already. Their writes were refused, or were never committed.</summary>
    public void RemoveUnused()
    {
        foreach (var (key, entry) in _records)
        {
            if (entry.Period != _period)
            {
                Remove(key.Span);
            }
        }

        _period++;
    }

    public void Clear()
    {
        _records.Clear();
        _usedKeys.Clear();
        _bytes = 0;
    }

    private static long ValueBytesOf(Record? record) => record?.Value.Length ?? 0;

    private static long BytesOf(ReadOnlySpan<byte> key, Record? record) => key.Length + ValueBytesOf(record) + BytesBesideRecord;
}
