using System.Runtime.CompilerServices;

namespace Flotilla.Data.Cache;

/// <summary>
/// The disk reads that a cache waits for, and the changes that each may have missed (invariant 3 of <see cref="RecordCache"/>).
/// </summary>
/// <param name="cache">The cache.</param>
/// <param name="unwritten">The cache's first change log.</param>
internal sealed class PendingReads(RecordCache cache, ChangeLog unwritten)
{
    private readonly HashSet<RecordRead> _underWay = [];

    // The start keys of pending reads. Point reads and range reads are tracked separately, or point reads could starve a scan.
    private readonly HashSet<ReadOnlyMemory<byte>> _keys = new(SameBytes.Instance);
    private readonly HashSet<ReadOnlyMemory<byte>> _rangeStarts = new(SameBytes.Instance);
    private readonly List<RecordRead> _new = [];
    private StrongBox<ChangeLog?> _forReads = new(unwritten); // for reads that start now
    private StrongBox<ChangeLog?> _forEarlierReads = new();

    private bool HasCapacity => _underWay.Count < RecordCache.MaxReads;

    /// <summary>Requests one key, unless that read is under way. That case must be cheap: callers ask again after each answer.</summary>
    public void Request(ReadOnlySpan<byte> key)
    {
        if (HasCapacity && !_keys.GetAlternateLookup<ReadOnlySpan<byte>>().Contains(key))
        {
            var range = KeyRange.Of(key);
            _keys.Add(range.From);
            Add(new RecordRead(cache, _forReads, range, maxBytes: 0));
        }
    }

    /// <summary>Requests the first records of a range, unless a read from its start is under way.</summary>
    public void Request(KeyRange range, long maxBytes)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(maxBytes);
        if (HasCapacity && _rangeStarts.Add(range.From))
        {
            Add(new RecordRead(cache, _forReads, range, maxBytes));
        }
    }

    /// <summary>Requests a window. False if too many reads are under way.</summary>
    public bool TryRequest(RecordWindow window)
    {
        if (!HasCapacity)
        {
            return false;
        }

        Add(new RecordRead(cache, _forReads, window.Range, window.MaxBytes) { Window = window });
        return true;
    }

    public void TakeNew(List<RecordRead> into)
    {
        into.AddRange(_new);
        _new.Clear();
    }

    /// <summary>False if the cache does not wait for this read.</summary>
    public bool TryRemove(RecordRead read)
    {
        if (!_underWay.Remove(read))
        {
            return false;
        }

        if (read.Window is null)
        {
            (read.IsOfOneKey ? _keys : _rangeStarts).Remove(read.Range.From);
        }

        return true;
    }

    /// <summary>Frees the written changes if no read needs them.</summary>
    public void ForgetWritten() => _forEarlierReads.Value = _underWay.Count > 0 ? _forEarlierReads.Value : null;

    /// <summary>Records that the disk has all changes that precede the given log.</summary>
    public void NoteWrittenBefore(ChangeLog changes)
    {
        if (_forReads.Value != changes)
        {
            _forEarlierReads.Value = null;
            _forEarlierReads = _forReads;
            _forReads = new(changes);
            ForgetWritten();
        }
    }

    private void Add(RecordRead read)
    {
        _underWay.Add(read);
        _new.Add(read);
    }
}
