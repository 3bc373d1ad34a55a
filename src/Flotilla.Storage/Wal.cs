using Flotilla.Machines.Disk;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Storage.Segments;
using Flotilla.Wire.Log;

namespace Flotilla.Storage;

/// <summary>
/// A node's write-ahead log: the entries and <i>small states</i> (term, vote, identity) of all its Raft groups. One thread at a time,
/// the <i>appending thread</i>, calls <see cref="Append"/>, <see cref="Sync"/>, <see cref="Release"/> and <see cref="Dispose"/>.
/// Other threads may use <see cref="TryRead"/>, <see cref="PrepareSpare"/> and the members that are marked as thread-safe.
/// Appends collect in a <i>batch</i>, which one write and one sync make durable (group commit). The log is a chain of <i>segment</i>
/// files, which are recycled once all groups have <i>released</i> (no longer need) their entries in them.
/// Overview: <c>docs/internals/storage.md</c>. Format: <see cref="RecordKind"/>. Recovery: <see cref="WalRecovery"/>.
/// </summary>
public sealed partial class Wal : IDisposable
{
    private readonly SegmentPool _pool;
    private readonly SegmentChain _chain;
    private readonly GroupIndex _index;
    private readonly BatchWriter _batch = new();
    private readonly List<PendingChange> _changes = [];
    private readonly List<GroupLog> _dirty = []; // The groups with small states for the next batch.
    private ulong _oldestNeeded; // The sequence number of the oldest needed segment, as the log has durably recorded it.
    private bool _isLastBatchConfirmed = true; // False once this process has written data: Dispose then confirms it with one more batch.
    private Exception? _failure;
    private bool _disposed;

    private Wal(IDisk disk, WalOptions options, WalRecovery.Result recovered)
    {
        _index = new GroupIndex(disk, recovered.Groups);
        _oldestNeeded = recovered.Oldest;
        _pool = new SegmentPool(disk, options.SegmentBytes, recovered.Free, recovered.LastNumber);
        var seed = options.GenerationSeed ?? Machine.Current.UniqueNumber();
        var owner = recovered.End?.Segment.Header.Owner ?? options.Owner ?? new SplitMix64(~seed).Next();
        _chain = new SegmentChain(_pool, options.SegmentBytes, seed, owner, recovered.Segments, recovered.End);
        try
        {
            if (!recovered.MustBegin)
            {
                _index.SetCurrentSegment(_chain.End.Segment.Sequence);
                RecycleSegments();
            }
            else if (BeginSegment(spaceBytes: 0) is { } noSpace)
            {
                throw noSpace;
            }
        }
        catch (IOException)
        {
            Close();
            throw;
        }
    }

    /// <summary>The groups in the log, in no order. Only for the appending thread.</summary>
    public IEnumerable<GroupId> Groups => _index.Groups;

    /// <summary>The next batch has changes that must be synced before they are acknowledged. Only for the appending thread.</summary>
    public bool MustSync { get; private set; }

    /// <summary>The size of the next batch in bytes, without the small states. Only for the appending thread.</summary>
    public int PendingBytes => _batch.Length;

    /// <summary>The number of segments that are needed, including the current one. Only for the appending thread.</summary>
    public int SegmentCount => _chain.Segments.Count;

    /// <summary>The size of all files of the log in bytes, including spare ones. Only for the appending thread.</summary>
    public long DiskBytes => _chain.Segments.Sum(static s => s.File.Handle.Length) + (_pool.Count * _pool.SegmentBytes);

    /// <summary><see cref="PrepareSpare"/> should be called. Thread-safe.</summary>
    public bool WantsSpare => _pool.NeedsPreparing;

    /// <summary>Half of the current segment is written, so there should be a spare one. Thread-safe.</summary>
    public bool IsHalfWritten => _chain.IsHalfWritten;

    /// <summary>
    /// Opens the log and recovers it. Drops an incomplete batch at the end. Throws <see cref="WalCorruptException"/> for damage,
    /// <see cref="WalFormatException"/> for another format version, and <see cref="IOException"/> for other failures of the disk.
    /// </summary>
    public static Wal Open(IDisk disk, WalOptions options)
    {
        ArgumentNullException.ThrowIfNull(disk);
        ArgumentNullException.ThrowIfNull(options);
        if (options.SegmentBytes is < WalOptions.MinSegmentBytes or > WalOptions.MaxSegmentBytes)
        {
            throw new ArgumentException(
                $"A segment has {WalOptions.MinSegmentBytes} to {WalOptions.MaxSegmentBytes} bytes, not {options.SegmentBytes}.",
                nameof(options));
        }

        return new Wal(disk, options, WalRecovery.Run(disk, options));
    }

    /// <summary>
    /// The recovered state of a group; <see cref="RaftRecovery.Empty"/> for an unknown one. Call it before the first entry,
    /// release or reset of the group. After that, its configurations and uncommitted bytes are no longer known.
    /// </summary>
    public RaftRecovery Recovered(GroupId group) => _index.Recovered(group);

    /// <summary>The first entry of a group that <see cref="TryRead"/> can read; the next index if there is none. Thread-safe.</summary>
    public LogIndex FirstIndex(GroupId group) => _index.FirstIndex(group);

    /// <summary>
    /// Adds a persist effect to the next batch. Payloads are copied. A persist that needs no sync
    /// (<see cref="Effect.Persist.MustSync"/> is false) is written with the next one that does.
    /// </summary>
    /// <exception cref="ArgumentException">
    /// The entries have gaps, leave a gap after the stored ones, or start at or below a released index. Or a reset goes below a
    /// released index. Nothing was appended.
    /// </exception>
    public void Append(GroupId group, Effect.Persist persist)
    {
        ArgumentNullException.ThrowIfNull(persist);
        ThrowIfUnusable();
        var log = _index.GetOrAdd(group);
        log.CheckFits(persist.ResetTo, persist.Entries);
        if (persist.ResetTo is { } to)
        {
            Reset(log, to);
        }

        AppendEntries(log, persist.Entries);
        if (persist.HardState is { } hardState)
        {
            log.Pending.HardState = hardState;
            MarkDirty(log);
        }

        if (persist.Identity is { } identity)
        {
            log.Pending.Identity = identity;
            MarkDirty(log);
        }

        MustSync |= persist.MustSync || persist.ResetTo is not null;
    }

    /// <summary>
    /// Writes the batch with one write and makes it durable. Does nothing if the batch is empty. A batch larger than a segment
    /// gets a segment of its own size. After an exception this process can't write the log any more.
    /// </summary>
    public void Sync()
    {
        if (TrySync() is { } noSpace)
        {
            _failure = noSpace;
            throw noSpace;
        }
    }

    /// <summary>
    /// As <see cref="Sync"/>, but returns the reason if the batch needs a new segment and the disk has no space for one. Nothing of the
    /// batch is written then, and a later call may succeed.
    /// </summary>
    public IOException? TrySync()
    {
        ThrowIfUnusable();
        if (_batch.IsEmpty && _dirty.Count == 0)
        {
            return null;
        }

        try
        {
            return WriteBatch();
        }
        catch (Exception e)
        {
            // Never retry. After a failed sync the kernel may report success for the next one, although the data is lost.
            _failure = e;
            throw;
        }
    }

    /// <summary>
    /// Reads durable entries from <paramref name="from"/> on: at least one, then up to <paramref name="through"/> and about
    /// <paramref name="maxBytes"/> of cost. Returns false if <paramref name="from"/> is not there. Thread-safe.
    /// </summary>
    /// <exception cref="WalCorruptException">An entry is damaged.</exception>
    public bool TryRead(GroupId group, LogIndex from, LogIndex through, int maxBytes, List<Entry> into)
    {
        ArgumentNullException.ThrowIfNull(into);
        return _index.TryRead(group, from, through, maxBytes, into);
    }

    /// <summary>
    /// Releases the entries of a group up to <paramref name="through"/>, because a snapshot holds them. They can't be read any
    /// more. Segments that are no longer needed are recycled at the second <see cref="Sync"/> from now. The first sync makes the
    /// release durable, and the second one makes it durable that the segments are not needed. If <paramref name="through"/> is
    /// beyond the last entry, the group's log is empty, and continues after it.
    /// </summary>
    public void Release(GroupId group, LogIndex through)
    {
        ThrowIfUnusable();
        var log = _index.GetOrAdd(group);
        if (through <= log.Pending.Released)
        {
            return;
        }

        // The record has the term, because a replay may start after that entry.
        var term = AppendedTermAt(log, through);
        _batch.AddReleased(group, new LogBase(through, term));
        _changes.Add(new PendingChange(PendingKind.Release, log, through, term));
        log.Pending.Released = through;
        log.Pending.Last = LogIndex.Max(log.Pending.Last, through);
    }

    /// <summary>
    /// Removes a group with the next <see cref="Sync"/>: its entries, register records and small states. Does nothing if it is
    /// not here. If more is appended for it later, it starts as a new group.
    /// </summary>
    public void Forget(GroupId group)
    {
        ThrowIfUnusable();
        if (_index.Take(group) is not { } log)
        {
            return;
        }

        // Waiting small states would be written after the removal, and restore the group.
        _dirty.Remove(log);
        _batch.AddForgotten(group);
        _changes.Add(new PendingChange(PendingKind.Forget, log, log.Pending.Last, Term.Zero));
        MustSync = true;
    }

    /// <summary>
    /// The approximate size of a group's durable entries after <paramref name="after"/> (0: of all that are not released). A
    /// snapshot of the whole state would release them. Accurate to about 16 KiB. Thread-safe.
    /// </summary>
    public long LogBytes(GroupId group, LogIndex after = default) => _index.BytesAfter(group, after);

    /// <summary>
    /// Prepares the file for the next segment, if <see cref="WantsSpare"/>, and deletes superfluous files. This takes as long as
    /// writing a segment of zeros, so call it on a background thread, after the start and whenever it is needed. Otherwise
    /// <see cref="Sync"/> prepares a file itself when it needs a new segment. A failure, for example because of a full disk, does
    /// not affect the log yet.
    /// </summary>
    public void PrepareSpare() => _pool.Prepare();

    /// <summary>
    /// Closes the files. Unless the log has failed, first appends an empty batch, so that recovery can tell damage to the last
    /// real batch from a torn write. Changes since the last <see cref="Sync"/> are not written.
    /// </summary>
    public void Dispose()
    {
        if (_disposed)
        {
            return;
        }

        _disposed = true;
        if (_failure is null && !_isLastBatchConfirmed && _chain.Fits(BatchHeader.Bytes))
        {
            try
            {
                _batch.Clear();
                _ = _chain.Write(_batch, BatchKind.Close);
            }
            catch (IOException e)
            {
                // The log is durable without this batch. Only damage to its last batch would look like an incomplete write.
                _failure = e;
            }
        }

        Close();
    }

    private void Close()
    {
        _disposed = true;
        _chain.Dispose();
        _pool.Dispose();
    }

    private void AppendEntries(GroupLog log, IReadOnlyList<Entry> entries)
    {
        log.Pending.Changes += entries.Count;
        for (var done = 0; done < entries.Count;)
        {
            var count = _batch.AddEntries(log.Id, entries, done, out var offset);
            var first = entries[done];
            _changes.Add(new PendingChange(PendingKind.Entries, log, first.Index, first.Term, count, offset, _batch.Length - offset));
            done += count;
            log.Pending.Last = entries[done - 1].Index;
        }
    }

    // The term of an entry, which may not be durable yet; 0 if unknown. The newest pending change that covers the index decides.
    private Term AppendedTermAt(GroupLog log, LogIndex index)
    {
        if (index > log.Pending.Last)
        {
            return Term.Zero;
        }

        for (var i = _changes.Count - 1; i >= 0; i--)
        {
            var change = _changes[i];
            if (change.Log == log && change.Kind is PendingKind.Entries or PendingKind.Reset)
            {
                var last = change.Kind == PendingKind.Entries ? change.Index + (ulong)(change.Count - 1) : change.Index;
                if (change.Index <= index && index <= last)
                {
                    return change.Term;
                }
            }
        }

        return log.TermAt(index);
    }

    private void Reset(GroupLog log, LogBase to)
    {
        _batch.AddReset(log.Id, to);
        _changes.Add(new PendingChange(PendingKind.Reset, log, to.Index, to.Term));
        log.Pending.Released = to.Index;
        log.Pending.Last = to.Index;
        log.Pending.Changes++;
    }

    // Returns null on success, or the error if the disk has no space for a new segment.
    private IOException? WriteBatch()
    {
        var endBeforeStates = _batch.End;
        foreach (var log in _dirty)
        {
            if (log.Pending.HardState is { } hardState)
            {
                _batch.AddHardState(log.Id, hardState);
            }

            if (log.Pending.Identity is { } identity)
            {
                _batch.AddIdentity(log.Id, identity);
            }
        }

        // Reserve space for the record that AddOldest may add below. If the batch does not fit, it goes into a new segment.
        const int oldestRecordBytes = 24;
        var neededBytes = _batch.Length + oldestRecordBytes;
        var noSpace = _chain.Fits(neededBytes) ? null : BeginSegment(neededBytes);
        if (noSpace is not null)
        {
            _batch.End = endBeforeStates; // Takes the small states out again, because the next attempt adds them.
            return noSpace;
        }

        var oldest = OldestLiveSegment();
        if (oldest > _oldestNeeded)
        {
            _batch.AddOldest(oldest);
        }

        var offset = _chain.Write(_batch, BatchKind.Data);
        WrittenBytes += _batch.Length;
        _oldestNeeded = Math.Max(_oldestNeeded, oldest);
        _index.Publish(_changes, _dirty, _chain.End.Segment, offset);
        RecycleSegments();
        _batch.Clear();
        _changes.Clear();
        _dirty.Clear();
        _isLastBatchConfirmed = false;
        MustSync = false;
        return null;
    }

    // Starts a new segment. Returns null on success, or the error if the disk has no space for it. The segment's first batch repeats
    // only small states that are already durable, because a pending state must become durable together with its entries.
    private IOException? BeginSegment(int spaceBytes)
    {
        var head = new BatchWriter();
        _index.AddSmallStates(head);
        var oldest = _index.OldestLive(_chain.Segments) ?? _chain.NextSequence;
        head.AddOldest(oldest);
        SegmentFile file;
        try
        {
            file = _chain.TakeFile(head, spaceBytes);
        }
        catch (IOException e) when (NoSpace.IsCauseOf(e))
        {
            return e; // Nothing of the log has been written yet, and a file after a failure is never used again.
        }

        _chain.Begin(head, spaceBytes, file);
        OnSegmentBegun(oldest);
        return null;
    }

    private void OnSegmentBegun(ulong oldest)
    {
        _index.SetCurrentSegment(_chain.End.Segment.Sequence);
        _oldestNeeded = Math.Max(_oldestNeeded, oldest);
        RecycleSegments();
    }

    private void RecycleSegments() => _chain.Retire(_oldestNeeded);

    private void MarkDirty(GroupLog log)
    {
        if (!log.Pending.IsDirty)
        {
            log.Pending.IsDirty = true;
            _dirty.Add(log);
        }
    }

    private void ThrowIfUnusable()
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        if (_failure is not null)
        {
            throw new IOException("The log failed before and takes no more writes: " + _failure.Message, _failure);
        }
    }
}
