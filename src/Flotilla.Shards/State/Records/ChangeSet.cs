using System.Runtime.InteropServices;
using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Notifications;
using Flotilla.Shards.Requests;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Records;

/// <summary>
/// Tentative changes on top of a store, made by an atomic batch or by Redis commands. Only the batch's own commands see them, so the batch
/// can pause, or fail without leaving any effect. A <em>page</em> is an internal record that holds some elements of a large collection.
/// </summary>
internal sealed class ChangeSet(ChecksummedStore store) : IWriteTarget
{
    private const int MaxRetainedCapacity = 64;
    private const int None = -1;

    private readonly KeyList<ByteKey> _keys = new(); // The key of each change, at the same position.
    private readonly List<Change> _changes = [];

    // The undo log. Each item has a position in _changes, the position in _replaced of the change that was there before (None for a
    // key's first change), and the value of Bytes before.
    private readonly List<(int Index, int Replaced, long Bytes)> _undo = [];
    private readonly List<Change> _replaced = [];
    private readonly List<Change> _journal = []; // See EndJournaledCommand.
    private SortedSet<ReadOnlyMemory<byte>>? _sortedWrittenKeys; // Null until a script lists keys.

    /// <summary>The number of changed keys.</summary>
    public int Count => _changes.Count;

    /// <summary>
    /// The total size of the changed keys' latest values. If a value replaces a longer page, the page's size counts instead, since the page
    /// must also be in memory at the end.
    /// </summary>
    public long Bytes { get; private set; }

    /// <summary>A savepoint for <see cref="Undo"/>.</summary>
    public int Mark => _undo.Count;

    /// <summary>The changed keys that the store may have.</summary>
    public IEnumerable<ReadOnlyMemory<byte>> StoredKeys =>
        _changes.Where(static change => !change.IsNew).Select(static change => change.Key);

    /// <summary>The changes, in the order of their first writes.</summary>
    public IReadOnlyList<Change> All => _changes;

    /// <summary>The pages that the last command has edited in place. They are not among the other changes.</summary>
    public PageEdits Edits { get; } = new();

    /// <summary>The keyspace notifications of the Redis commands that have made the changes.</summary>
    public List<KeyEvent> Events { get; } = [];

    /// <summary>The pub/sub messages that are published if the changes are committed.</summary>
    public List<(ReadOnlyMemory<byte> Channel, ReadOnlyMemory<byte> Payload)> Messages { get; } = [];

    /// <summary>The keys that were changed since a <see cref="Mark"/>, each with whether it had a record before.</summary>
    public Dictionary<ReadOnlyMemory<byte>, bool> ChangedSince(int mark, long nowMs)
    {
        var changed = new Dictionary<ReadOnlyMemory<byte>, bool>(SameBytes.Instance);
        foreach (var (index, replaced, _) in _undo.Skip(mark))
        {
            var key = _changes[index].Key;

            // Only the first change of a key shows the state before the savepoint. Internal records, such as pages, are left out.
            if (!HiddenRange.Contains(key.Span) && !changed.ContainsKey(key))
            {
                changed[key] = replaced == None ? TryFindStored(key, nowMs, out _) : _replaced[replaced].Record is not null;
            }
        }

        return changed;
    }

    /// <summary>The written keys in the range [from, end), in order. They may have been removed again.</summary>
    public IEnumerable<ReadOnlyMemory<byte>> WrittenKeys(ReadOnlyMemory<byte> from, ReadOnlyMemory<byte> end)
    {
        _sortedWrittenKeys ??= new(
            _changes.Where(static change => change.WasWritten).Select(static change => change.Key), BytewiseOrder.Instance);
        return _sortedWrittenKeys.GetViewBetween(from, end).Where(key => !key.Span.SequenceEqual(end.Span) && Has(key));
    }

    public bool Has(ReadOnlyMemory<byte> key) => _keys.IndexOf(new(key)) >= 0;

    /// <summary>Finds a record that has not expired. For an expired stored record it returns false, but still sets <c>record</c>.</summary>
    public bool TryFind(ReadOnlyMemory<byte> key, long nowMs, out Record record)
    {
        if (Count > 0 && _keys.IndexOf(new(key)) is >= 0 and var index)
        {
            var changed = _changes[index].Record;
            record = changed.GetValueOrDefault();
            return changed is not null;
        }

        return TryFindStored(key, nowMs, out record);
    }

    /// <summary>Finds a page. Pages never expire.</summary>
    public bool TryFindPage(ReadOnlyMemory<byte> key, out ReadOnlyMemory<byte> page)
    {
        if (Count > 0 && _keys.IndexOf(new(key)) is >= 0 and var position)
        {
            ref readonly var change = ref CollectionsMarshal.AsSpan(_changes)[position];
            page = change.Value;
            return !change.IsRemoval;
        }

        return store.TryGetValue(key.Span, out page);
    }

    /// <summary>Writes a record. <see cref="Change"/> explains the last two arguments.</summary>
    public void Put(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, in Version version, long expiresAtMs, bool isNew = false, int pageBytes = 0)
    {
        _sortedWrittenKeys?.Add(key);
        ref var change = ref BeginChange(key, isNew, pageBytes);
        change.Write(value, in version, expiresAtMs);
        Bytes += change.Bytes;
    }

    /// <summary>Removes a record. <see cref="Change"/> explains the last two arguments.</summary>
    public void Remove(ReadOnlyMemory<byte> key, bool isNew = false, int pageBytes = 0)
    {
        ref var change = ref BeginChange(key, isNew, pageBytes);
        change.Remove();
        Bytes += change.Bytes;
    }

    void IWriteTarget.Put(in Record record, long oldExpiryMs) => Put(record.Key, record.Value, record.Version, record.ExpiresAtMs);

    void IWriteTarget.Remove(ReadOnlyMemory<byte> key, in Record old) => Remove(key);

    /// <summary>Takes back the changes since a <see cref="Mark"/>, and all <see cref="Edits"/>.</summary>
    public void Undo(int mark)
    {
        Edits.Undo();
        while (_undo.Count > mark)
        {
            var (index, replaced, bytesBefore) = _undo[^1];
            _undo.RemoveAt(_undo.Count - 1);
            Bytes = bytesBefore;
            if (replaced != None)
            {
                _changes[index] = _replaced[replaced];
                _replaced.RemoveAt(replaced);
            }
            else
            {
                _keys.RemoveLast();
                _changes.RemoveAt(index);
            }
        }
    }

    /// <summary>Discards the undo log and frees the replaced values. The changes so far can then no longer be undone.</summary>
    public void ForgetUndo()
    {
        _undo.Clear();
        _replaced.Clear();
    }

    /// <summary>
    /// Adds what a command of a pipeline has done to the visible keys to a journal. The commit then writes the journal in place of the last
    /// change of each key, so that watchers get every write, in order, and with its own version. Call it before <see cref="ForgetUndo"/>.
    /// </summary>
    public void EndJournaledCommand()
    {
        // A command may change a key several times. Only its last change counts.
        var journaled = _undo.Count > 1 ? new HashSet<int>() : null;
        foreach (var (index, _, _) in _undo)
        {
            if (!HiddenRange.Contains(_changes[index].Key.Span) && journaled?.Add(index) != false)
            {
                _journal.Add(_changes[index].Copy() with { IsJournaled = true });
            }
        }
    }

    /// <summary>Brings the stored records with a prefix into memory, if they are within the limits.</summary>
    public RangeFetch FetchRange(ReadOnlySpan<byte> prefix, EntryLimits limits)
    {
        var range = new RangeCounter(null, limits);
        if (store.VisitKnown(prefix, [], ref range) is not null)
        {
            return RangeFetch.WaitsForDisk;
        }

        return range.Fits ? RangeFetch.Ready : RangeFetch.TooLarge;
    }

    /// <summary>The keys of the stored records with a prefix. <see cref="FetchRange"/> must have allowed it.</summary>
    public List<ReadOnlyMemory<byte>> StoredKeysOf(ReadOnlySpan<byte> prefix, EntryLimits limits)
    {
        var keys = new List<ReadOnlyMemory<byte>>();
        var range = new RangeCounter(keys, limits);
        store.VisitPrefix(prefix, [], ref range);
        return keys;
    }

    /// <summary>The keys with a prefix, in order: the stored keys with these changes applied, and without expired records.</summary>
    public List<ReadOnlyMemory<byte>> KeysOf(ReadOnlyMemory<byte> prefix, List<ReadOnlyMemory<byte>> stored, long nowMs)
    {
        var keys = stored.FindAll(key => !Has(key) && TryFind(key, nowMs, out _));
        var written = _changes.Where(change => change.Record is not null && change.Key.Span.StartsWith(prefix.Span));
        keys.AddRange(written.Select(static change => change.Key));
        keys.Sort(BytewiseOrder.Instance);
        return keys;
    }

    /// <summary>
    /// Returns the changes in key order, and then the journal. From now on lookups see only the store; call <see cref="Clear"/> next.
    /// </summary>
    public List<Change> Take()
    {
        _keys.Clear();
        if (_journal.Count > 0)
        {
            _changes.RemoveAll(static change => !HiddenRange.Contains(change.Key.Span));
        }

        _changes.Sort(static (a, b) => a.Key.Span.SequenceCompareTo(b.Key.Span));
        _changes.AddRange(_journal);
        return _changes;
    }

    /// <summary>
    /// As <see cref="Take"/>, but the changes of a single collection stay unsorted. Only its own key is visible to watchers, so nobody can
    /// observe the order of its pages.
    /// </summary>
    public ReadOnlySpan<Change> TakeToCommit()
    {
        var changes = CollectionsMarshal.AsSpan(_changes);
        var visibleCount = 0;
        foreach (ref readonly var change in changes)
        {
            visibleCount += change.PageBytes > 0 || HiddenRange.Contains(change.Key.Span) ? 0 : 1;
        }

        _keys.Clear();
        return visibleCount > 1 || _journal.Count > 0 ? CollectionsMarshal.AsSpan(Take()) : changes;
    }

    /// <summary>Drops all changes.</summary>
    public void Clear()
    {
        Edits.Undo();
        _keys.Clear();
        _changes.Clear();
        ForgetUndo();
        _sortedWrittenKeys = null;
        _journal.Clear();
        Events.Clear();
        Messages.Clear();
        Bytes = 0;
        if (Math.Max(_changes.Capacity, _replaced.Capacity) > MaxRetainedCapacity)
        {
            _changes.TrimExcess();
            _undo.TrimExcess();
            _replaced.TrimExcess();
            _journal.TrimExcess();
            Events.TrimExcess();
        }
    }

    private bool TryFindStored(ReadOnlyMemory<byte> key, long nowMs, out Record record) =>
        store.TryGet(key.Span, out record) && !LogTime.IsExpired(record.ExpiresAtMs, nowMs);

    // Returns the change of a key, which the caller overwrites and adds to Bytes. Changes are large, so they are not copied around.
    private ref Change BeginChange(ReadOnlyMemory<byte> key, bool isNew, int pageBytes)
    {
        var index = _keys.IndexOf(new(key));
        if (index >= 0)
        {
            ref var earlier = ref CollectionsMarshal.AsSpan(_changes)[index];
            _undo.Add((index, _replaced.Count, Bytes));
            _replaced.Add(earlier);
            Bytes -= earlier.Bytes;
            return ref earlier;
        }

        _keys.Add(new(key));
        _undo.Add((Count, None, Bytes));
        CollectionsMarshal.SetCount(_changes, Count + 1);
        ref var first = ref CollectionsMarshal.AsSpan(_changes)[^1];
        first.Begin(key, isNew, pageBytes);
        return ref first;
    }

    /// <summary>The last change of a key. It stores the fields of its record, because a nullable record would be much larger.</summary>
    internal struct Change
    {
        private Version _version;

        public Change(ReadOnlyMemory<byte> key, in Record? record, bool wasWritten, bool isNew)
        {
            Begin(key, isNew, pageBytes: 0);
            if (record is { } written)
            {
                Write(written.Value, written.Version, written.ExpiresAtMs);
            }
            else
            {
                Remove();
            }

            WasWritten = wasWritten;
        }

        public ReadOnlyMemory<byte> Key { get; private set; }

        /// <summary>The value; empty for a removal.</summary>
        public ReadOnlyMemory<byte> Value { get; private set; }

        public long ExpiresAtMs { get; private set; }

        public bool IsRemoval { get; private set; }

        /// <summary>The record; null if it is removed.</summary>
        public readonly Record? Record => IsRemoval ? null : new Record(Key, Value, _version, ExpiresAtMs);

        /// <summary>The key was written, even if it was removed afterwards.</summary>
        public bool WasWritten { get; private set; }

        /// <summary>The store certainly has no such record, so it was not fetched.</summary>
        public bool IsNew { get; private set; }

        /// <summary>
        /// The length of the stored page that this change replaces; 0 for other records, whose size the leader checks before it proposes a
        /// batch.
        /// </summary>
        public int PageBytes { get; private set; }

        /// <summary>The change is from the journal of a pipeline. It owns its memory, and its record keeps its own version.</summary>
        public bool IsJournaled { get; init; }

        public readonly int Bytes => Math.Max(PageBytes, Value.Length);

        /// <summary>The version to write, if the batch commits with the given one.</summary>
        public readonly Version VersionAt(in Version commit) => IsJournaled && !IsRemoval ? commit with { Sub = _version.Sub } : commit;

        /// <summary>A change that owns its memory.</summary>
        public readonly Change Copy() => IsJournaled ? this : this with { Key = Key.ToArray(), Value = Value.ToArray(), PageBytes = 0 };

        /// <summary>Makes this the first change of a key. <see cref="Write"/> or <see cref="Remove"/> must follow.</summary>
        public void Begin(ReadOnlyMemory<byte> key, bool isNew, int pageBytes)
        {
            Key = key;
            IsNew = isNew;
            PageBytes = pageBytes;
            WasWritten = false;
        }

        public void Write(ReadOnlyMemory<byte> value, in Version version, long expiresAtMs)
        {
            Value = value;
            _version = version;
            ExpiresAtMs = expiresAtMs;
            IsRemoval = false;
            WasWritten = true;
        }

        public void Remove()
        {
            Value = default;
            IsRemoval = true;
        }
    }

    // Counts the visited records and their bytes, and stops once they exceed the limits. It also collects their keys, if a list is given.
    private struct RangeCounter(List<ReadOnlyMemory<byte>>? keys, EntryLimits limits) : IRecordVisitor
    {
        private int _records;
        private long _bytes;

        public readonly bool Fits => _records <= limits.RangeRecords && _bytes <= limits.RangeBytes;

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            keys?.Add(key.ToArray());
            _records++;
            _bytes += key.Length + value.Length;
            return Fits;
        }
    }
}
