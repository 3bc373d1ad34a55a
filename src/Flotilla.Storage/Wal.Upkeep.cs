using Flotilla.Raft;
using Flotilla.Storage.Segments;
using Flotilla.Wire.Log;

namespace Flotilla.Storage;

/// <content>
/// Keeps the log short. Segments are recycled oldest first, so an idle group with old entries would keep every later segment alive.
/// Usually a snapshot lets the group release (drop) those entries. If they are few, or if no snapshot can hold them, they are instead
/// written again at the end of the log:
/// <list type="number">
/// <item><see cref="Keep"/> determines the entries, on the appending thread.</item>
/// <item><see cref="Read"/> reads them, on another thread.</item>
/// <item><see cref="Rewrite"/> writes them, on the appending thread.</item>
/// </list>
/// <para>On replay, a record of entries replaces all later entries of its group. So a group's entries must be rewritten all at once, in
/// one batch (one write and one sync). A large batch would delay the writes of all groups. So if there are many entries,
/// <see cref="Read"/> copies them in small steps to a file that is not a segment yet. <see cref="Rewrite"/> then only has to write the
/// headers that make this file the next segment. A crash before that leaves an unused file, and the entries in their old place.</para>
/// </content>
public sealed partial class Wal
{
    private const int CopyStepBytes = 1 << 20;

    // The copy is one batch, which a start reads as a whole. This is more than Raft's limit for uncommitted entries.
    private const long MaxCopyBytes = int.MaxValue - (16 << 20);

    /// <summary>The bytes of all batches since the log was opened. Only for the appending thread.</summary>
    public long WrittenBytes { get; private set; }

    /// <summary>The bytes from the start of the oldest needed segment to the end of the log. Only for the appending thread.</summary>
    public long LengthBytes => _chain.LengthBytes;

    /// <summary>The number of groups in the log. Only for the appending thread.</summary>
    public int GroupCount => _index.Count;

    /// <summary>
    /// The groups whose entries or register records need the oldest segment, ordered by id; none if that is the current segment.
    /// To recycle it, release their logs up to <see cref="SegmentPin.Through"/> behind a snapshot, or <see cref="Rewrite"/> them.
    /// Register records can only be released behind a checkpoint (<see cref="ReleaseRegisters"/>). Thread-safe.
    /// </summary>
    public IReadOnlyList<SegmentPin> OldestPins() => _index.OldestPins();

    /// <summary>
    /// Prepares a sync that frees the segments which no group needs any more. Otherwise they wait for the next write. Returns false if
    /// there is nothing to write. Only for the appending thread.
    /// </summary>
    public bool PrepareRecycling()
    {
        ThrowIfUnusable();
        if (_batch.IsEmpty && OldestLiveSegment() > _oldestNeeded)
        {
            // A sync skips an empty batch, so add a record that changes nothing. The sync then records the new oldest segment itself.
            _batch.AddOldest(_oldestNeeded);
        }

        return !_batch.IsEmpty;
    }

    /// <summary>The last entry of a group in the older half of the segments; 0 if there is none. Only for the appending thread.</summary>
    public LogIndex LastInOlderHalf(GroupId group) => _index.LastInOlderHalf(group, _chain.Segments[0].Sequence);

    /// <summary>The entries that a group keeps now; null if there are none, or if it is not here. Only for the appending thread.</summary>
    public KeptEntries? Keep(GroupId group) =>
        _index.Find(group) is { FirstRun: not null } log
            ? new KeptEntries(log, log.FirstReadable, log.Pending.Last, log.Pending.Changes)
            : null;

    /// <summary>
    /// Reads the entries for the next batch. If they are more than a sixteenth of a segment, copies them to a new file instead, 1
    /// MiB at a time. Returns false if some entries are gone or not durable yet, or if there is no space for the copy.
    /// Thread-safe.
    /// </summary>
    /// <exception cref="WalCorruptException">An entry is damaged.</exception>
    public bool Read(KeptEntries kept)
    {
        ArgumentNullException.ThrowIfNull(kept);
        var bytes = LogBytes(kept.Log.Id);
        if (bytes > _pool.SegmentBytes / 16)
        {
            return bytes < MaxCopyBytes && Copy(kept);
        }

        var entries = new List<Entry>();
        var hasReadAny = TryRead(kept.Log.Id, kept.First, kept.Last, int.MaxValue, entries);
        if (!hasReadAny || entries[^1].Index != kept.Last)
        {
            return false;
        }

        kept.Entries = entries;
        return true;
    }

    /// <summary>
    /// Writes entries again that <see cref="Read"/> has read, so that they no longer need older segments. The new record replaces
    /// the entries by equal ones, so they stay durable all the time. Few entries need no sync, and are written with the next one.
    /// Many entries start a new segment. Register records stay where they are. Only for the appending thread.
    /// </summary>
    /// <returns>False, without a write, if the group's log has changed since <see cref="Keep"/>.</returns>
    /// <exception cref="IOException">As for <see cref="Sync"/>, the log can't be written any more.</exception>
    public bool Rewrite(KeptEntries kept)
    {
        ArgumentNullException.ThrowIfNull(kept);
        ThrowIfUnusable();
        var isUnchanged = _index.Find(kept.Log.Id) == kept.Log && kept.Log.Pending.Changes == kept.Changes;
        if (kept.Copy is { } copy)
        {
            kept.Copy = null; // From here on the log or the pool owns the file.
            var isStillValid = isUnchanged && kept.Log.Pending.Released < kept.First; // A copy must not contain released entries.
            return AppendAsSegment(copy, isStillValid);
        }

        if (kept.Entries is not { } entries || !isUnchanged)
        {
            return false;
        }

        // Skip entries that were released meanwhile.
        AppendEntries(kept.Log, entries.SkipWhile(entry => entry.Index <= kept.Log.Pending.Released).ToList());
        return true;
    }

    private ulong OldestLiveSegment() => _index.OldestLive(_chain.Segments) ?? _chain.End.Segment.Sequence;

    private bool Copy(KeptEntries kept)
    {
        // A segment begins with the small states (term, vote and the like) of all groups, so leave space for them before the copy.
        // They may grow until the segment starts, so the space is twice their present size.
        var head = new BatchWriter();
        _index.AddSmallStates(head);
        var copyOffset = SegmentHeader.Bytes + (2 * head.Length);
        SegmentFile? file = null;
        try
        {
            file = _pool.CreateForCopy(copyOffset);
            var copy = new CopiedEntries(kept.Log, file, copyOffset);
            var entries = new List<Entry>();
            var next = kept.First;
            while (next <= kept.Last)
            {
                entries.Clear();
                if (!TryRead(kept.Log.Id, next, kept.Last, CopyStepBytes, entries))
                {
                    _pool.Free(file);
                    return false;
                }

                copy.Add(entries);
                next = entries[^1].Index.Next;
            }

            copy.Complete();
            kept.Copy = copy;
            return true;
        }
        catch (IOException e) when (e is not WalCorruptException)
        {
            // The file has no part of the log yet, and is never used.
            if (file is not null)
            {
                _pool.Abandon(file);
            }

            return false;
        }
    }

    // Makes the copy's file the next segment. Returns false if the copy is outdated, or if the small states no longer fit before it.
    private bool AppendAsSegment(CopiedEntries copy, bool isStillValid)
    {
        var head = new BatchWriter();
        _index.AddSmallStates(head);
        var oldest = _index.OldestLive(_chain.Segments) ?? _chain.NextSequence;
        var bytesBeforeCopy = copy.Begin - SegmentHeader.Bytes;
        if (!isStillValid || !head.TryAddOldest(oldest, bytesBeforeCopy))
        {
            _pool.Free(copy.File);
            return false;
        }

        try
        {
            _chain.Begin(head, spaceBytes: 0, copy.File);
            OnSegmentBegun(oldest);
            _chain.Write(copy);
        }
        catch (Exception e)
        {
            _failure = e;
            throw;
        }

        WrittenBytes += copy.BatchBytes;
        copy.Log.Pending.Changes += copy.Changes.Count;
        _index.Publish(copy.Changes, [], _chain.End.Segment, copy.Begin);
        _isLastBatchConfirmed = false;
        return true;
    }
}
