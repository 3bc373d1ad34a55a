using Flotilla.Data.Pages;
using Flotilla.Data.Tree;

namespace Flotilla.Data.Cache;

/// <summary>
/// A write-back cache: a B+tree in front of the records on disk (docs/internals/storage.md). Its owner executes its reads and checkpoints.
/// A key is <em>known</em> if its record is in the tree, or if it lies in a completely cached range. Not thread-safe.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>The records are those on the disk, overlaid by the unwritten changes in their order.</item>
/// <item>Every cached record is current, and in a known range the tree has every record. So even a changed record may be evicted, as long
/// as its range then counts as unknown. For a record that is changed in place, <see cref="RewrittenRecords"/> has the current value.</item>
/// <item>Changes stay until their checkpoint is durable and all earlier reads have completed, since those may have seen the older disk.
/// A read that outlasts two checkpoints is ignored instead, so that a hung read cannot fill the memory.</item>
/// <item>No result depends on what is cached. Reading or changing an unknown key throws: it is never taken for missing.</item>
/// <item>While a caller waits for the disk, the records that it already has are <em>pinned</em>: not evicted until a read completes.
/// It retries before the next eviction, and so gets all its records together, however small the cache is.</item>
/// <item>After <see cref="FetchForWrite"/>, an unknown key may be used until the next eviction (<see cref="WriteAround"/>).</item>
/// </list>
/// </remarks>
public sealed class RecordCache : IRecordStore, IKeyIndex
{
    /// <summary>The longest key, in bytes. Ends of ranges and keys on disk have a few more.</summary>
    public const int MaxKeyBytes = BTree.MaxKeyBytes - 8;

    private readonly Arena _recordPages;
    private readonly Arena _rangePages;
    private readonly BTree _tree;
    private readonly BTree _rangeTree;
    private readonly RangeSet _known;
    private readonly RangeSet _pinned = new(new BTree());
    private readonly Eviction _eviction;
    private readonly RewrittenRecords _rewritten;
    private readonly WriteAround _writeAround = new();
    private ChangeLog _newest; // The log that takes new changes.
    private long _frozenBytes; // The memory of the unwritten change logs before _newest, which checkpoints have closed.

    /// <summary>Creates an empty cache in front of a disk that holds the given number of records and bytes.</summary>
    public RecordCache(SlabPool slabs, long count = 0, long bytes = 0)
    {
        Count = count;
        Bytes = bytes;
        _recordPages = new Arena(slabs);
        _rangePages = new Arena(slabs);
        _tree = new BTree(_recordPages, TreeLimits.Default);
        _rangeTree = new BTree(_rangePages, TreeLimits.Default);
        _known = new RangeSet(_rangeTree);
        _eviction = new Eviction(this, _tree, _known, _pinned);
        _rewritten = new RewrittenRecords(_tree, _recordPages);
        Leaves = new LeafIndex(this, _tree, _recordPages, _rewritten, slabs);
        Paths = new PathLoader(_tree, _recordPages);
        Unwritten = _newest = new ChangeLog();
        Reads = new PendingReads(this, Unwritten);
        if (count == 0)
        {
            _known.Add(KeyRange.All);
        }
    }

    /// <inheritdoc/>
    public long Count { get; private set; }

    /// <inheritdoc/>
    public long Bytes { get; private set; }

    /// <summary>The store that this cache belongs to; null for a standalone cache.</summary>
    public CachedStore? Store { get; internal init; }

    /// <summary>The key space of the store that this cache covers.</summary>
    public KeySpace Space { get; internal init; } = KeySpace.Records;

    /// <summary>The approximate memory of the changes that are not durable yet.</summary>
    public long UnwrittenBytes => _frozenBytes + _newest.Bytes;

    /// <summary>An approximate upper bound of the bytes that a checkpoint writes: the removals, and each record once.</summary>
    public long FileBytes => _frozenBytes + Math.Min(_newest.Bytes, _newest.RemovalBytes + WholeBytes);

    /// <summary>Every key is known.</summary>
    public bool IsWhole => _known.HasAll;

    /// <summary>The limit of <see cref="CachedBytes"/>. Only what waiting callers need may exceed it.</summary>
    public long MaxBytes { get; set; } = long.MaxValue;

    /// <summary>The limit of <see cref="LongBytes"/>. Only what waiting callers need may exceed it.</summary>
    public long MaxLongBytes { get; set; } = long.MaxValue;

    /// <summary>A faster way to read records, while it is in use.</summary>
    public LeafIndex Leaves { get; }

    /// <summary>Makes a series of writes faster.</summary>
    public PathLoader Paths { get; }

    /// <summary>The memory of the cached records, the known ranges and the <see cref="Leaves"/>.</summary>
    public long CachedBytes => _recordPages.PageBytes + _rangePages.PageBytes + Leaves.Pages.PageBytes;

    /// <summary>The part of <see cref="CachedBytes"/> that lies on the heap: values of <see cref="Record.LongBytes"/> or more.</summary>
    public long LongBytes => _recordPages.LongValues.Bytes;

    /// <summary>The RAM that the cache takes outside the heap, including the holes between its pages.</summary>
    public long SlabBytes => _recordPages.SlabBytes + _rangePages.SlabBytes + Leaves.Pages.SlabBytes;

    /// <summary>An estimate of the memory that the cache would need to hold all records.</summary>
    public long WholeBytes => RecordMemory.Of(Bytes, Count);

    /// <summary>Whether any records are pinned for waiting callers.</summary>
    public bool KeepsAny => !_pinned.IsEmpty;

    /// <summary>The oldest changes that are not durable yet.</summary>
    internal ChangeLog Unwritten { get; private set; }

    internal PendingReads Reads { get; }

    /// <inheritdoc/>
    public bool Fetch(ReadOnlySpan<byte> key) => Fetch(key, writesAround: false);

    /// <summary>
    /// As <see cref="Fetch(ReadOnlySpan{byte})"/>, for a key that is about to be put or removed. If the cache is too small for all records,
    /// neither the old record nor the new one enters it, unless the key was written recently.
    /// </summary>
    public bool FetchForWrite(ReadOnlySpan<byte> key) => _writeAround.Contains(key) || Fetch(key, _eviction.IsUnavoidable);

    /// <summary>Pins the record of a key in memory until the next disk read completes.</summary>
    internal void Keep(ReadOnlySpan<byte> key) => _pinned.Add(KeyRange.Of(key));

    /// <inheritdoc/>
    public byte[]? VisitKnown<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        var updating = new RewrittenRecords.Updating<TVisitor>(_rewritten, visitor);
        if (IsWhole || prefix.Length > MaxKeyBytes)
        {
            _tree.VisitPrefix(prefix, from, ref updating);
            visitor = updating.Inner;
            return null;
        }

        var range = RangeSet.RangeOf(prefix, from);
        var knownUntil = _known.Around(range.From) is { } around ? around.To : range.From;
        var knownPart = range.Before(knownUntil);
        var visitorWantsMore = knownPart.Visit(_tree, ref updating);
        visitor = updating.Inner;
        if (!visitorWantsMore || knownPart.To is not { } firstUnknown || !range.Reaches(firstUnknown))
        {
            return null;
        }

        _pinned.Add(knownPart);
        ReadAhead(prefix, firstUnknown, PendingReads.MaxReadBytes);
        return firstUnknown;
    }

    /// <inheritdoc/>
    public void Keep(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, byte[] before) =>
        _pinned.Add(RangeSet.RangeOf(prefix, from).Before(before));

    /// <summary>Requests at most the given number of bytes of the records with a prefix, starting at a key.</summary>
    public void ReadAhead(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, int maxBytes) =>
        Reads.Request(KeyRange.Of(prefix, from), Math.Min(Reads.MaxBytesAhead, maxBytes));

    /// <summary>Marks a key as known without a disk read. The caller must be certain that the key has no record.</summary>
    public void KnowMissing(ReadOnlySpan<byte> key)
    {
        if (!IsWhole)
        {
            _known.Add(KeyRange.Of(key));
        }
    }

    /// <summary>Makes an <see cref="Insert"/> of this key and the following ones bypass the cache, so that they displace nothing.</summary>
    /// <remarks>Does nothing if all records fit, or if any are pinned for waiting callers.</remarks>
    public void Bypass(ReadOnlySpan<byte> key)
    {
        if (_eviction.IsUnavoidable && !KeepsAny && _known.Around(key) is { } known)
        {
            _known.Remove(known with { From = key.ToArray() });
        }
    }

    /// <summary>Requests the next unknown records, if all of them fit. So data that fits is in memory soon after a start.</summary>
    public void WarmUp()
    {
        if (!IsWhole && _eviction.IsUnlikely)
        {
            var firstUnknown = _known.Around([])?.To ?? []; // The empty key is the lowest key.
            Reads.Request(new KeyRange(firstUnknown, To: null), PendingReads.MaxReadBytes);
        }
    }

    /// <summary>Unpins the records that were kept for waiting callers. Those callers will request them again.</summary>
    public void KeepNone() => _pinned.Clear();

    /// <summary>Evicts and compacts until the cache is within its limits. Records that were handed out become invalid.</summary>
    /// <returns>False if it has stopped early, so that its thread is not held up.</returns>
    public bool Evict()
    {
        var isDone = _rewritten.WriteBack();
        _writeAround.RemoveUsed();
        Leaves.FitToCache();
        if (!IsWhole || CachedBytes >= MaxBytes / 16 * 15) // Nothing is read from the disk until the cache is nearly full.
        {
            Unwritten.IndexSomeChanges();
        }

        return _eviction.Run(_recordPages, _rangePages) && isDone;
    }

    /// <summary>Forgets all that is cached, and returns the slabs. Call it before a cache is dropped.</summary>
    public void EvictAll()
    {
        _tree.Clear();
        _known.Clear();
        _rangeTree.Clear();
        Leaves.Clear();
        _writeAround.Clear();
        _pinned.Clear();
    }

    /// <summary>Checks its trees, and that they use all their pages, for tests.</summary>
    internal void Validate()
    {
        _tree.Validate();
        _rangeTree.Validate();
    }

    /// <summary>Hands out the reads that were requested since the last call.</summary>
    public void TakeReads(List<RecordRead> into) => Reads.TakeNew(into);

    /// <summary>Adds the result of a disk read to the cache. All waiting callers must retry before the next <see cref="Evict"/>.</summary>
    public void Fill(RecordRead read)
    {
        ArgumentNullException.ThrowIfNull(read);
        if (Reads.Complete(read, _tree, _known, _writeAround))
        {
            _pinned.Clear();
        }
    }

    /// <summary>Begins a checkpoint. It copies no records.</summary>
    public RecordCheckpoint TakeCheckpoint()
    {
        _writeAround.RemoveUnused();
        if (_newest.Changes.Count > 0)
        {
            _frozenBytes += _newest.Bytes;
            _newest.Next = new ChangeLog { Number = _newest.Number + 1 };
            _newest = _newest.Next;
            _rewritten.Freeze();
        }

        return new RecordCheckpoint(Unwritten, _newest, Count, Bytes);
    }

    /// <summary>The changes of a checkpoint are durable, and later reads of the disk see them.</summary>
    public void Committed(RecordCheckpoint checkpoint)
    {
        ArgumentNullException.ThrowIfNull(checkpoint);
        while (checkpoint.Includes(Unwritten))
        {
            _frozenBytes -= Unwritten.Bytes;
            Unwritten = Unwritten.Next!;
        }

        Reads.NoteWrittenBefore(Unwritten);
    }

    /// <summary>Takes a snapshot by calling <see cref="TakeCheckpoint"/>.</summary>
    public IRecordView Snapshot() => TakeCheckpoint();

    /// <inheritdoc/>
    public bool TryGet(ReadOnlySpan<byte> key, out Record record)
    {
        if (_rewritten.TryGet(key, out record) || _tree.TryGet(key, out record))
        {
            return true;
        }

        if (!_writeAround.TryUse(key, out var fetched))
        {
            RequireKnown(key);
        }

        record = fetched.GetValueOrDefault();
        return fetched.HasValue;
    }

    /// <inheritdoc/>
    public bool TryGetValue(ReadOnlySpan<byte> key, out ReadOnlyMemory<byte> value) =>
        _rewritten.TryGetValue(key, out value) || this.TryGetValueOfRecord(key, out value);

    /// <inheritdoc/>
    public void Visit<TVisitor>(ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => VisitPrefix([], from, ref visitor);

    /// <inheritdoc/>
    public void VisitPrefix<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        if (VisitKnown(prefix, from, ref visitor) is not null)
        {
            throw new InvalidOperationException("Records were visited before they were fetched.");
        }
    }

    /// <inheritdoc/>
    public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        if (value.Length >= Record.LongBytes)
        {
            PutKept(key, value.ToArray(), version, expiresAtMs);
            return;
        }

        if (WritesAround(key))
        {
            _newest.Put(key, value, version, expiresAtMs);
            EndWriteAround();
            return;
        }

        var before = BeginChange(key);
        _newest.Put(key, value, version, expiresAtMs);
        _tree.Put(key, value, version, expiresAtMs);
        EndChange(before);
    }

    /// <summary>As <see cref="IRecordStore.PutKept"/>, also for a shorter value that is a whole array, and not empty.</summary>
    public void PutKept(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value, Version version, long expiresAtMs)
    {
        if (WritesAround(key))
        {
            _newest.PutKept(key, value, version, expiresAtMs);
            EndWriteAround();
            return;
        }

        var before = BeginChange(key);
        _newest.PutKept(key, value, version, expiresAtMs);
        _newest.Changes[^1].ApplyTo(_tree);
        EndChange(before);
    }

    /// <inheritdoc/>
    public void Rewrite(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs, int spareBytes)
    {
        var draft = new Cell.Draft(key, value, version, expiresAtMs);
        if (_rewritten.TryOverwrite(draft, value, out var grownBytes))
        {
            _newest.NoteOverwrite();
            Bytes += grownBytes;
            return;
        }

        _writeAround.Remove(key);
        if (TryGet(key, out var old))
        {
            Bytes += value.Length - old.Value.Length;
            _rewritten.Add(_newest.PutInBuffer(draft, spareBytes), draft, value.Length, isTreeOutdated: true);
            return;
        }

        var before = BeginChange(key);
        _rewritten.Add(_newest.PutInBuffer(draft, spareBytes), draft, value.Length, isTreeOutdated: false);
        _tree.Put(key, value, version, expiresAtMs);
        EndChange(before);
    }

    /// <summary>Finds the buffer of a record without an expiry. False unless the record was rewritten since the last checkpoint.</summary>
    public bool TryEdit(ReadOnlySpan<byte> key, out ValueBuffer buffer) => _rewritten.TryEdit(key, out buffer);

    /// <summary>Makes the first bytes of an edited buffer the record's value, with a new version.</summary>
    public void CommitEdits(in ValueBuffer buffer, int valueBytes, in Version version)
    {
        _rewritten.CommitEdits(in buffer, valueBytes, in version);
        _newest.NoteOverwrite();
        Bytes += valueBytes - buffer.StoredBytes;
    }

    /// <inheritdoc/>
    public bool Remove(ReadOnlySpan<byte> key)
    {
        if (!TryGet(key, out _))
        {
            return false;
        }

        if (WritesAround(key))
        {
            _newest.Remove(key);
            EndWriteAround();
            return true;
        }

        var before = BeginChange(key);
        KnowMissing(key);
        _newest.Remove(key);
        _newest.Changes[^1].ApplyTo(_tree);
        EndChange(before);
        return true;
    }

    /// <summary>Removes a record that certainly exists, with a value of this length. Its key need not be known.</summary>
    public void RemoveUnread(ReadOnlySpan<byte> key, int valueBytes)
    {
        _writeAround.Remove(key);
        _ = _rewritten.Forget(key);
        _newest.Remove(key);
        _tree.Remove(key);
        Count--;
        Bytes -= key.Length + valueBytes;
    }

    /// <inheritdoc/>
    public void Insert(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan(key.Length, MaxKeyBytes, nameof(key));
        _writeAround.Remove(key);
        _newest.Put(key, value, version, expiresAtMs);
        if (Knows(key))
        {
            _newest.Changes[^1].ApplyTo(_tree);
        }

        Count++;
        Bytes += key.Length + value.Length;
    }

    /// <inheritdoc/>
    public IKeyIndex OpenIndex(KeySpace space) => Store is null ? new BTree() : Store.Spaces.First(cache => cache.Space == space);

    void IKeyIndex.Add(ReadOnlySpan<byte> key) => Insert(key, [], Version.None, 0);

    void IKeyIndex.Delete(ReadOnlySpan<byte> key) => RemoveUnread(key, valueBytes: 0);

    void IKeyIndex.Clear()
    {
        _tree.Clear();
        Count = 0;
        Bytes = 0;
    }

    /// <inheritdoc/>
    public bool Knows(ReadOnlySpan<byte> key) => IsWhole || _tree.Contains(key) || KnowsWithoutRecord(key);

    private bool KnowsWithoutRecord(ReadOnlySpan<byte> key) => key.Length > MaxKeyBytes || _known.Around(key) is not null;

    private bool Fetch(ReadOnlySpan<byte> key, bool writesAround)
    {
        if (IsWhole || _tree.MarkUsed(key) || KnowsWithoutRecord(key))
        {
            return true;
        }

        Reads.Request(key, writesAround);
        return false;
    }

    private bool WritesAround(ReadOnlySpan<byte> key) => _writeAround.Contains(key) && !Knows(key);

    // Updates Count and Bytes after a change that has bypassed the tree.
    private void EndWriteAround()
    {
        var change = _newest.Changes[^1];
        _ = _rewritten.Forget(change.Key);
        var growth = _writeAround.Apply(in change);
        Count += growth.Count;
        Bytes += growth.Bytes;
    }

    // Prepares for a change of the tree. Returns the totals that the tree would have if its record of this key were up to date.
    private (long Count, long Bytes) BeginChange(ReadOnlySpan<byte> key)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan(key.Length, MaxKeyBytes, nameof(key));
        RequireKnown(key);
        _writeAround.Remove(key);
        return (_tree.Count, _tree.Bytes + _rewritten.Forget(key));
    }

    // Updates Count and Bytes after a change of the tree. The changed key is known, so they change by as much as the tree's totals.
    private void EndChange((long Count, long Bytes) before)
    {
        Count += _tree.Count - before.Count;
        Bytes += _tree.Bytes - before.Bytes;
        if (!IsWhole && _tree.Count > before.Count)
        {
            _tree.MarkUsed(_newest.Changes[^1].Key); // The record did not exist when its key was fetched, so mark it now.
        }
    }

    private void RequireKnown(ReadOnlySpan<byte> key)
    {
        if (!Knows(key))
        {
            throw new InvalidOperationException("A record was used before it was fetched.");
        }
    }
}
