using System.Runtime.CompilerServices;

namespace Flotilla.Data.Cache;

/// <summary>
/// Tracks the disk reads that a <see cref="RecordCache"/> waits for. A read may see the disk as it was before recent changes, so the cache
/// replays those changes over its result. For that, each read holds a shared box with the oldest <see cref="ChangeLog"/> that was not on
/// disk when the read began.
/// <para>Emptying a box frees its logs, and the results of reads that hold it are then ignored. This happens to a read that outlasts two
/// checkpoints, so that a hung read cannot fill the memory.</para>
/// </summary>
/// <param name="cache">The cache.</param>
/// <param name="unwritten">The cache's first change log.</param>
internal sealed class PendingReads(RecordCache cache, ChangeLog unwritten)
{
    /// <summary>The most pending disk reads. Further callers wait without a read, so that a hung disk cannot fill the memory.</summary>
    public const int MaxReads = 4096;

    /// <summary>The usual size of a read of a range.</summary>
    public const int MaxReadBytes = 256 << 10;

    private readonly HashSet<RecordRead> _underWay = [];

    // The start keys of pending reads. Point reads and range reads are tracked separately, or point reads could starve a scan.
    private readonly Dictionary<ReadOnlyMemory<byte>, RecordRead> _keys = new(SameBytes.Instance);
    private readonly HashSet<ReadOnlyMemory<byte>> _rangeStarts = new(SameBytes.Instance);
    private readonly List<RecordRead> _notHandedOut = [];

    /// <summary>The box for reads that start now.</summary>
    private StrongBox<ChangeLog?> _replayFrom = new(unwritten);

    /// <summary>The box of the reads that started before the last checkpoint became durable.</summary>
    private StrongBox<ChangeLog?> _earlierReplayFrom = new();

    /// <summary>The most that one read ahead may bring: an eighth of the cache.</summary>
    public long MaxBytesAhead => Math.Max(1, cache.MaxBytes / 8);

    private bool HasCapacity => _underWay.Count < MaxReads;

    /// <summary>Requests one key, unless that read is under way. That case must be cheap: callers ask again after each answer.</summary>
    public void Request(ReadOnlySpan<byte> key, bool writesAround)
    {
        if (_keys.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(key, out var pending))
        {
            pending.WritesAround &= writesAround; // If anybody needs the record in the cache, it goes there.
        }
        else if (HasCapacity)
        {
            var read = new RecordRead(cache, _replayFrom, KeyRange.Of(key), maxBytes: 0) { WritesAround = writesAround };
            _keys.Add(read.Range.From, read);
            Add(read);
        }
    }

    /// <summary>Requests the first records of a range, unless a read from its start is under way.</summary>
    public void Request(KeyRange range, long maxBytes)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(maxBytes);
        if (HasCapacity && _rangeStarts.Add(range.From))
        {
            Add(new RecordRead(cache, _replayFrom, range, maxBytes));
        }
    }

    /// <summary>Requests the records for one batch of a cursor's scan. False if too many reads are under way.</summary>
    public bool TryRequest(RecordWindow window)
    {
        if (!HasCapacity)
        {
            return false;
        }

        Add(new RecordRead(cache, _replayFrom, window.Range, window.MaxBytes) { Window = window });
        return true;
    }

    public void TakeNew(List<RecordRead> into)
    {
        into.AddRange(_notHandedOut);
        _notHandedOut.Clear();
    }

    /// <summary>Passes the result of a read to its cursor, or to the parts of the cache. Returns whether the cache got it.</summary>
    public bool Complete(RecordRead read, BTree tree, RangeSet known, WriteAround writeAround)
    {
        var answer = read.Answer;
        if (!_underWay.Remove(read))
        {
            throw new ArgumentException("This cache does not wait for that read.", nameof(read));
        }

        if (read.Window is null)
        {
            _ = read.IsOfOneKey ? _keys.Remove(read.Range.From) : _rangeStarts.Remove(read.Range.From);
        }

        read.Window?.Fill(read);
        read.Forget();

        // A cursor's read bypasses the cache, and a stale read is ignored.
        var isForCache = read.Window is null && read.Unwritten.Value is not null;
        if (isForCache && !writeAround.TryAdd(read, answer.Records))
        {
            read.AddToCache(answer, tree, known);
        }

        ForgetWritten();
        return isForCache;
    }

    /// <summary>Records that the disk has all changes that precede the given log.</summary>
    public void NoteWrittenBefore(ChangeLog changes)
    {
        if (_replayFrom.Value != changes)
        {
            _earlierReplayFrom.Value = null; // The reads that still hold this box have now outlasted two checkpoints.
            _earlierReplayFrom = _replayFrom;
            _replayFrom = new(changes);
            ForgetWritten();
        }
    }

    /// <summary>If no read is under way, frees the change logs that are on disk by now and were kept only for earlier reads.</summary>
    private void ForgetWritten()
    {
        if (_underWay.Count == 0)
        {
            _earlierReplayFrom.Value = null;
        }
    }

    private void Add(RecordRead read)
    {
        _underWay.Add(read);
        _notHandedOut.Add(read);
    }
}
