using System.Buffers.Binary;
using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Records;

/// <summary>
/// The record store through which a shard's state machine makes all its changes. It keeps a running checksum of the applied entries and of
/// their changes, which replicas compare to detect divergence (<c>Raft.Checksums.cs</c>). The cost depends on what is written, not on what
/// is stored.
/// <para>Because every write passes through this class, it also updates the counts for slots and quotas, and notifies slot moves, waiting
/// scans and blocked clients. If the underlying store is a cache in front of the disk, a record must be <em>fetched</em> into memory before
/// it is used. <em>Hidden</em> records are internal ones, such as the pages of large collections.</para>
/// </summary>
/// <remarks>
/// Snapshots contain the checksum, and releases compare theirs. So it is a format: if an entry gives another checksum than before, even
/// with the same results for clients, that needs a format level.
/// </remarks>
/// <param name="store">The records.</param>
/// <param name="checksum">The checksum after the last applied entry; 0 for none.</param>
internal sealed class ChecksummedStore(IRecordStore store, ulong checksum) : IRecordStore
{
    /// <summary>How many records or commands are fetched together, so that their reads overlap.</summary>
    public const int FetchedTogether = 64;

    // The sum of the hashes of the current entry's changes. With a sum, the order of the changes does not matter.
    private ulong _changesHash;
    private LogIndex _lastEnded;

    /// <summary>The checksum after the last entry; 0 until the log has reached the format level of checksums.</summary>
    public ulong Checksum { get; private set; } = checksum;

    /// <inheritdoc/>
    public long Count => store.Count;

    /// <inheritdoc/>
    public long Bytes => store.Bytes;

    /// <summary>The bytes of replaced and removed values that moves have read so far.</summary>
    public long DigestedBytes { get; private set; }

    /// <summary>The records and bytes in each slot.</summary>
    public SlotCounts Counts { get; set; } = new();

    /// <summary>What the records use of each quota.</summary>
    public QuotaCounts Quotas { get; } = new();

    /// <summary>Tracks which records clients read; null while no quota evicts.</summary>
    public RecentReads? Reads { get; set; }

    /// <summary>False if certainly no record has pages.</summary>
    public bool HasHidden => Counts.Hidden.Keys > 0;

    /// <summary>The store, if it is a cache.</summary>
    public RecordCache? Cache { get; } = store as RecordCache;

    /// <summary>Whether pages may be edited in place. A move that this replica drives reads the old page at each write.</summary>
    public bool AllowsEdits => Cache is not null && Moving.Count == 0;

    /// <summary>The moves that this replica drives. They are notified of every change. Not part of the state.</summary>
    public List<MovingRecords> Moving { get; } = [];

    /// <summary>
    /// The journals of moves that this replica may have to continue. They are notified of every change. Not part of the state.
    /// </summary>
    public List<MoveJournal> Journals { get; } = [];

    /// <summary>The empty ranges of scans that wait for the disk. They are notified of writes. Not part of the state.</summary>
    public List<EmptyRange> EmptyRanges { get; } = [];

    /// <summary>Is notified of each key that is written or removed, on behalf of blocked clients; null if nobody listens.</summary>
    public IKeyListener? Listener { get; set; }

    /// <summary>The journal of a move; null if this replica has none.</summary>
    public MoveJournal? JournalOf(OutgoingMove move) => Journals.Find(journal => journal.Move == move);

    /// <inheritdoc/>
    public bool Fetch(ReadOnlySpan<byte> key) => Cache?.Fetch(key) ?? true;

    /// <inheritdoc cref="RecordCache.FetchForWrite"/>
    public bool FetchForWrite(ReadOnlySpan<byte> key) => Cache?.FetchForWrite(key) ?? true;

    /// <inheritdoc/>
    public bool Knows(ReadOnlySpan<byte> key) => store.Knows(key);

    /// <inheritdoc/>
    public void Keep(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, byte[] before) => store.Keep(prefix, from, before);

    /// <summary>
    /// Brings records into memory together, and ignores empty keys. False if some of them must first be read from the disk.
    /// </summary>
    public bool Fetch(IEnumerable<ReadOnlyMemory<byte>> keys) =>
        Cache is not { IsWhole: false } cache || cache.Fetch([.. keys.Where(static key => !key.IsEmpty)]);

    /// <summary>
    /// Requests records that are needed soon. They may be evicted before they are used, so large records cannot fill memory.
    /// </summary>
    public void Prefetch(IEnumerable<ReadOnlyMemory<byte>> keys)
    {
        if (Cache is not { IsWhole: false })
        {
            return; // All records are in memory.
        }

        foreach (var key in keys)
        {
            if (!key.IsEmpty)
            {
                _ = Fetch(key.Span);
            }
        }
    }

    /// <summary>Passes items to an action in order, each once its record is in memory. An empty key needs no record.</summary>
    public IEnumerable<Pause> ForEach<T>(IEnumerable<T> items, Func<T, ReadOnlyMemory<byte>> keyOf, Action<T> action)
    {
        foreach (var group in items.Chunk(FetchedTogether))
        {
            Prefetch(group.Select(keyOf));
            foreach (var item in group)
            {
                while (keyOf(item) is { IsEmpty: false } key && !Fetch(key.Span))
                {
                    yield return Pause.ForRecords;
                }

                action(item);
            }
        }
    }

    /// <summary>Updates the checksum once an entry is completely applied.</summary>
    /// <param name="entry">The entry.</param>
    /// <param name="logTimeMs">The log time after the entry.</param>
    /// <param name="counts">Whether the entry counts towards the checksum: false below the format level of checksums.</param>
    public void EndEntry(in Entry entry, long logTimeMs, bool counts)
    {
        if (counts)
        {
            var hash = new StableHash(Checksum);
            hash.Add(entry.Term.Value);
            hash.Add(((ulong)entry.Kind << 32) | Crc32C.Compute(0, entry.Payload.Span));
            hash.Add(_changesHash);
            hash.Add((ulong)logTimeMs);

            // The totals also reveal most differences that arose before the first checksum.
            hash.Add((ulong)Count);
            hash.Add((ulong)Bytes);
            Checksum = Math.Max(hash.Value, 1); // 0 stands for no checksum.
        }

        _changesHash = 0;
        _lastEnded = entry.Index;
    }

    /// <inheritdoc/>
    public void Insert(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        AnnounceWrite(key, value, version, expiresAtMs);
        Counts.Add(Slot.Of(key), key, RecordCount.Of(key, value, expiresAtMs));
        store.Insert(key, value, version, expiresAtMs);
    }

    /// <inheritdoc/>
    public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        AnnounceWrite(key, value, version, expiresAtMs); // Must come first, since the spans may point into the store.
        var before = BeginChange(key, value, RecordCount.Of(key, value, expiresAtMs));
        store.Put(key, value, version, expiresAtMs);
        EndChange(before);
    }

    /// <inheritdoc/>
    public void PutKept(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value, Version version, long expiresAtMs)
    {
        AnnounceWrite(key, value.Span, version, expiresAtMs);
        var before = BeginChange(key, value.Span, RecordCount.Of(key, value.Span, expiresAtMs));
        store.PutKept(key, value, version, expiresAtMs);
        EndChange(before);
    }

    /// <inheritdoc/>
    public void Rewrite(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs, int spareBytes)
    {
        AnnounceWrite(key, value, version, expiresAtMs);
        var before = BeginChange(key, value, RecordCount.Of(key, value, expiresAtMs));
        store.Rewrite(key, value, version, expiresAtMs, spareBytes);
        EndChange(before);
    }

    /// <summary>
    /// As <see cref="Rewrite"/>, for a page of a collection. Pages never expire and belong to no quota, so the old page need not be read.
    /// If the checksum has the page's edits (<see cref="NoteEdits"/>), it takes only the page's number and length.
    /// </summary>
    public void RewritePage(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, in Version version, int spareBytes, bool hasEdits = false)
    {
        AnnouncePage(key, value, in version, hasEdits);
        var countBefore = Count;
        var bytesBefore = Bytes;
        store.Rewrite(key, value, version, expiresAtMs: 0, spareBytes);
        var growth = new RecordCount(Count - countBefore, Expiring: 0, Bytes - bytesBefore);
        if (growth != default)
        {
            Counts.Add(Slot.Of(key), key, growth);
        }
    }

    /// <summary>As <see cref="RewritePage"/>, for a page that was edited in its buffer, and now has this length.</summary>
    public void CommitEdits(in ValueBuffer page, int length, in Version version, bool hasEdits)
    {
        var key = page.Key;
        AnnouncePage(key, page.Span[..length], in version, hasEdits);
        Cache!.CommitEdits(in page, length, in version);
        if (length != page.StoredBytes)
        {
            Counts.Add(Slot.Of(key), key, new RecordCount(Keys: 0, Expiring: 0, length - page.StoredBytes));
        }
    }

    /// <summary>Adds the hash of edits in the pages of collections to the checksum.</summary>
    public void NoteEdits(ulong hash) => _changesHash += hash;

    /// <inheritdoc/>
    public bool Remove(ReadOnlySpan<byte> key)
    {
        NotifyMoves(key, [], version: null, 0);
        Listener?.Note(key);
        var removalHash = DigestOfRemoval(key);
        var before = BeginChange(key, [], next: default);
        var existed = store.Remove(key);
        EndChange(before);
        _changesHash += existed ? removalHash : 0;
        return existed;
    }

    /// <summary>
    /// Like <see cref="Remove"/>, for a record in a slot that is not served here. The caller has just seen the record's size and expiry
    /// time through a cursor, so the record need not be fetched.
    /// </summary>
    public void Purge(ReadOnlySpan<byte> key, int valueBytes, long expiresAtMs)
    {
        if (Cache is not { } cache)
        {
            _ = Remove(key);
            return;
        }

        Listener?.Note(key);
        var removal = new RecordCount(Keys: -1, Expiring: expiresAtMs == 0 ? 0 : -1, Bytes: -(key.Length + valueBytes));
        Counts.Add(Slot.Of(key), key, removal);
        cache.RemoveUnread(key, valueBytes);
        _changesHash += DigestOfRemoval(key);
    }

    /// <summary>A cursor over the records of some slots.</summary>
    public RecordCursor OpenCursor(SlotSet slots, bool hasValues) =>
        new(store, new RecordSelection(key => slots.Contains(Slot.Of(key)), hasValues));

    /// <summary>A cursor over any selection.</summary>
    public RecordCursor OpenCursor(RecordSelection selection) => new(store, selection);

    /// <summary>A cursor over the keys below an end key, with summaries of their values.</summary>
    public RecordCursor OpenKeys(byte[]? end, int? most = null) =>
        new(store, new RecordSelection(static _ => true, HasValues: false) { End = end, MaxRecords = most });

    /// <inheritdoc/>
    public IRecordView Snapshot() => store.Snapshot();

    /// <inheritdoc/>
    public bool TryGet(ReadOnlySpan<byte> key, out Record record) => store.TryGet(key, out record);

    /// <inheritdoc/>
    public bool TryGetValue(ReadOnlySpan<byte> key, out ReadOnlyMemory<byte> value) => store.TryGetValue(key, out value);

    /// <inheritdoc/>
    public void Visit<TVisitor>(ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => store.Visit(from, ref visitor);

    /// <inheritdoc/>
    public void VisitPrefix<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => store.VisitPrefix(prefix, from, ref visitor);

    /// <inheritdoc/>
    public byte[]? VisitKnown<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => store.VisitKnown(prefix, from, ref visitor);

    private static ulong DigestOfRemoval(ReadOnlySpan<byte> key) => StableHash.Mix(Crc32C.Compute(0, key));

    // The key of a page ends with the page's number. The collection's id and the version are in the root, which is checksummed whole.
    private static ulong DigestOfEditedPage(ReadOnlySpan<byte> key, int length) =>
        StableHash.Mix((BinaryPrimitives.ReadUInt64BigEndian(key[^sizeof(long)..]) << 16) + (ulong)length);

    private static ulong DigestOfWrite(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        var hash = new StableHash(((ulong)Crc32C.Compute(0, key) << 32) | Crc32C.Compute(0, value));
        hash.Add(((ulong)version.SlotEpoch << 32) | version.ModeEpoch);
        hash.Add(version.Counter);
        hash.Add(version.Sub);
        hash.Add((ulong)expiresAtMs);
        return hash.Value;
    }

    // BeginChange and EndChange surround each change of the store, and update the counts in one of two ways:
    // - For an ordinary key, BeginChange returns the store's totals, and EndChange counts how they have changed. This needs no lookup.
    // - For Redis databases and hidden records, expiries are counted too, which needs the old record. BeginChange looks it up, counts the
    //   change itself, and returns null, so that EndChange does nothing.
    // `next` is the count of the new record, or zero for a removal.
    private (Slot Slot, long Count, long Bytes)? BeginChange(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, RecordCount next)
    {
        if (Quotas.Any)
        {
            Quotas.NoteChange(store, key, value, isRemoved: next.Keys == 0);
        }

        if (!key.StartsWith(RedisDatabase.Mark) && !HiddenRange.Contains(key))
        {
            return (Slot.Of(key), Count, Bytes);
        }

        var before = store.TryGet(key, out var old) ? RecordCount.Of(key, old.Value.Span, old.ExpiresAtMs) : default;
        Counts.Add(Slot.Of(key), key, next.Minus(before));
        return null;
    }

    private void EndChange((Slot Slot, long Count, long Bytes)? before)
    {
        if (before is var (slot, count, bytes))
        {
            Counts.Add(slot, Count - count, Bytes - bytes);
        }
    }

    private void NotifyMoves(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version? version, long expiresAtMs)
    {
        for (var i = 0; i < Moving.Count; i++)
        {
            DigestedBytes += Moving[i].Note(key, value, version, expiresAtMs);
        }

        for (var i = 0; i < Journals.Count; i++)
        {
            Journals[i].Note(_lastEnded.Next, key);
        }
    }

    // Notifies everything that follows the writes, and adds the write to the checksum.
    private void AnnounceWrite(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        NotifyOfWrite(key, value, version, expiresAtMs);
        _changesHash += DigestOfWrite(key, value, version, expiresAtMs);
    }

    private void AnnouncePage(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, in Version version, bool hasEdits)
    {
        NotifyOfWrite(key, value, version, expiresAtMs: 0);
        _changesHash += hasEdits ? DigestOfEditedPage(key, value.Length) : DigestOfWrite(key, value, version, expiresAtMs: 0);
    }

    private void NotifyOfWrite(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, in Version version, long expiresAtMs)
    {
        if (Moving.Count + Journals.Count > 0)
        {
            NotifyMoves(key, value, version, expiresAtMs);
        }

        Listener?.Note(key);
        foreach (var range in EmptyRanges)
        {
            range.Note(key);
        }
    }
}
