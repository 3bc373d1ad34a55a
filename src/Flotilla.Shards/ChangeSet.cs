using Flotilla.Data;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards;

/// <summary>
/// Changes over a store that are not decided yet: those of an atomic batch, or of Redis commands. Their commands see them, and nobody else
/// does. So they can pause, or fail without a trace.
/// </summary>
internal sealed class ChangeSet(ChecksummedStore store)
{
    /// <summary>The most stored records of a range. Every replica needs them in memory at once. Part of the format.</summary>
    public const int MaxRangeRecords = 10_000;

    /// <summary>Their most bytes, likewise.</summary>
    public const int MaxRangeBytes = 8 << 20;

    private const int RetainedChanges = 16;

    private readonly Dictionary<ReadOnlyMemory<byte>, int> _indexes = new(SameBytes.Instance);
    private readonly List<Change> _changes = [];

    /// <summary>The number of changed keys.</summary>
    public int Count => _changes.Count;

    /// <summary>The bytes of their last values.</summary>
    public long Bytes { get; private set; }

    /// <summary>Finds a record that has not expired. A stored one that has is returned nevertheless.</summary>
    public bool TryFind(ReadOnlyMemory<byte> key, long nowMs, out Record record)
    {
        if (Count > 0 && _indexes.TryGetValue(key, out var index))
        {
            record = _changes[index].Record.GetValueOrDefault();
            return _changes[index].Record is not null;
        }

        return store.TryGet(key.Span, out record) && !StateMachine.IsExpired(record.ExpiresAtMs, nowMs);
    }

    /// <summary>Writes a record, or with null removes it.</summary>
    public void Set(ReadOnlyMemory<byte> key, in Record? record)
    {
        Bytes += record?.Value.Length ?? 0;
        if (_indexes.TryAdd(key, Count))
        {
            _changes.Add(new Change(key, record, record is not null));
            return;
        }

        var index = _indexes[key];
        Bytes -= _changes[index].Record?.Value.Length ?? 0;
        _changes[index] = new Change(key, record, _changes[index].WasWritten || record is not null);
    }

    /// <summary>Whether the stored records with a prefix are within the limits. Null if it has requested some from the disk.</summary>
    public bool? FetchRange(ReadOnlySpan<byte> prefix)
    {
        var range = new Range(null);
        return store.VisitKnown(prefix, [], ref range) is null ? range.Fits : null;
    }

    /// <summary>The keys of the records with a prefix, in order. <see cref="FetchRange"/> must have allowed it.</summary>
    public List<ReadOnlyMemory<byte>> KeysOf(ReadOnlyMemory<byte> prefix, long nowMs)
    {
        var keys = new List<ReadOnlyMemory<byte>>();
        var range = new Range(keys);
        store.VisitPrefix(prefix.Span, [], ref range);
        keys.RemoveAll(key => _indexes.ContainsKey(key) || !TryFind(key, nowMs, out _));
        keys.AddRange(_changes.Where(one => one.Record is not null && one.Key.Span.StartsWith(prefix.Span)).Select(static one => one.Key));
        keys.Sort(StateMachine.ByKey);
        return keys;
    }

    /// <summary>The changes in the order of their keys. From now on the store shows through; call <see cref="Clear"/> next.</summary>
    public List<Change> Take()
    {
        _indexes.Clear();
        _changes.Sort(static (a, b) => a.Key.Span.SequenceCompareTo(b.Key.Span));
        return _changes;
    }

    /// <summary>Drops all changes.</summary>
    public void Clear()
    {
        _indexes.Clear();
        _changes.Clear();
        Bytes = 0;
        if (_changes.Capacity > RetainedChanges)
        {
            _indexes.TrimExcess();
            _changes.TrimExcess();
        }
    }

    /// <summary>The last change of a key.</summary>
    /// <param name="Key">The key.</param>
    /// <param name="Record">The record; null if it is removed.</param>
    /// <param name="WasWritten">It was written, even if it was removed afterwards.</param>
    internal readonly record struct Change(ReadOnlyMemory<byte> Key, Record? Record, bool WasWritten);

    private struct Range(List<ReadOnlyMemory<byte>>? keys) : IRecordVisitor
    {
        private int _records;
        private long _bytes;

        public readonly bool Fits => _records <= MaxRangeRecords && _bytes <= MaxRangeBytes;

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            keys?.Add(key.ToArray());
            (_records, _bytes) = (_records + 1, _bytes + key.Length + value.Length);
            return Fits;
        }
    }
}
