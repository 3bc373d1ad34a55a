using System.Buffers;
using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Data.Pages;
using Flotilla.Machines.Disk;
using Flotilla.Raft;

namespace Flotilla.Storage.Records;

/// <summary>
/// Keeps the durable state of all replicas of a node in one RocksDB (<see cref="IRecordDisk"/>), and commits their checkpoints.
/// <para>A <i>store</i> is the key range of one replica, identified by a number. Its <i>head</i> is the replica's state other than its
/// records. The <i>catalog</i> maps each Raft group to its current store. To <i>drop</i> a store is to delete its key range.
/// Thread-safe. Reads and commits block.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A replica's changes, its head and the index of its last entry are one commit. Otherwise a crash could leave records that do not
/// match that index (hazard 14).</item>
/// <item>An imported snapshot is written into a new store. One commit gives it a head and drops the old store. The first commit
/// after a start drops stores without a head.</item>
/// <item>A state never goes back to an earlier entry or a dropped store. A start refuses a state that is older than the beginning of its
/// log, because the entries in between are lost (hazard 27).</item>
/// </list>
/// </remarks>
public sealed class RecordStores
{
    /// <summary>An upper bound of the disk overhead per key, in addition to the bytes of key and value.</summary>
    private const int BytesBesideKey = 32;

    private readonly Lock _commitLock = new();
    private readonly Incarnation _owner;

    // The catalog, as it is on disk.
    private readonly ConcurrentDictionary<GroupId, StoredState> _states = [];

    // The sizes of all stores that are in use, including those of imports, which the catalog does not name yet.
    private readonly ConcurrentDictionary<uint, (IReadOnlyList<SpaceSize> Sizes, long HeadBytes)> _stores = [];

    // What the next commit must delete. Deleting waits for a commit, because a full disk must not prevent a start.
    private readonly SortedSet<uint> _storesToDrop = [];
    private readonly HashSet<GroupId> _groupsToRemove = [];

    // The stores that a commit has begun to drop. The dictionary is used as a set.
    private readonly ConcurrentDictionary<uint, bool> _droppedStores = [];

    // For each store, the sections on disk: the pieces of its head that are rewritten only when they change.
    private readonly Dictionary<uint, StoredSections> _sections = [];
    private readonly RisingKeys _risingKeys;
    private readonly Func<uint, bool> _isDropped; // IsDropped as a delegate, allocated only once.
    private uint _lastStore;

    /// <summary>Finds the states on a disk. It reads no records, and writes nothing.</summary>
    /// <exception cref="DamagedRecordsException">The disk is damaged, or another data directory has written it.</exception>
    public RecordStores(IRecordDisk disk, Incarnation owner = default)
    {
        ArgumentNullException.ThrowIfNull(disk);
        Disk = disk;
        _owner = owner;
        _isDropped = IsDropped;
        _risingKeys = new RisingKeys(disk);

        // Load the catalog. The callback returns true to read on.
        disk.Read(RecordFormat.Key(RecordFormat.Catalog), RecordFormat.Key(RecordFormat.Catalog + 1), (key, value) =>
        {
            var state = RecordFormat.ReadState(key, value);
            if (state.Owner != owner)
            {
                throw new DamagedRecordsException("The folder 'records' belongs to another data directory.");
            }

            _states[state.Group] = state;
            _stores[state.Store] = (state.Sizes, HeadBytes: 0);
            return true;
        });

        // Find all stores on the disk. Those that the catalog does not name are left from unfinished imports, and are abandoned.
        // _lastStore ends as the highest store number in use, so that Create never reuses a number.
        while (StoreAfter(_lastStore) is { } store)
        {
            _storesToDrop.Add(store);
            _lastStore = store;
        }

        _storesToDrop.ExceptWith(_stores.Keys);
        _lastStore = _stores.Keys.Append(_lastStore).Max();
    }

    /// <summary>The disk.</summary>
    public IRecordDisk Disk { get; }

    /// <summary>Gives the caches of the stores their memory.</summary>
    public SlabPool Slabs { get; init; } = Machine.Current.Slabs;

    /// <summary>About the size of the disk's files if they were uncompressed, and had nothing that is deleted or replaced.</summary>
    public long LiveBytes =>
        _stores.Values.Sum(static store => store.HeadBytes + store.Sizes.Sum(static size => size.Bytes + (size.Count * BytesBesideKey)));

    /// <summary>The size of the stored records as replicas count it: uncompressed, and with their overhead in memory.</summary>
    public long RecordBytes => _stores.Values
        .SelectMany(static store => store.Sizes)
        .Where(static size => size.Space == KeySpace.Records)
        .Sum(static size => RecordMemory.Of(size.Bytes, size.Count));

    /// <summary>About how many bytes of the files belong to a store, including its garbage.</summary>
    public long MeasureStore(uint store) => Disk.MeasureRange(RecordFormat.Key(store), RecordFormat.Key(store + 1));

    /// <summary>About how many bytes of the files belong to the state of each group, including its garbage.</summary>
    public Dictionary<GroupId, long> MeasureGroups() =>
        _states.Values.ToDictionary(static state => state.Group, state => MeasureStore(state.Store));

    /// <summary>Drops the abandoned stores, and waits until their space is free. They stay if the disk is too full for that.</summary>
    public void Reclaim()
    {
        try
        {
            Commit();
            Disk.Compact([], [], CancellationToken.None);
        }
        catch (IOException e) when (NoSpace.IsCauseOf(e))
        {
            // The operation that needs the space will report the error.
        }
    }

    /// <summary>The last checkpoint of a group; null if it has none.</summary>
    public StoredState? StateOf(GroupId group) => _states.GetValueOrDefault(group);

    /// <summary>The state from which a group's log continues; null if it has none, and needs none.</summary>
    /// <exception cref="DamagedRecordsException">The log has released entries that the state lacks.</exception>
    public StoredState? Recover(GroupId group, LogIndex logBase)
    {
        var state = StateOf(group);
        var index = state?.Index ?? LogIndex.Zero;
        if (index < logBase)
        {
            throw new DamagedRecordsException(
                $"The log of group {group} begins after entry {logBase}, but its records end at entry {index}. "
                + "The folder 'records' was replaced, or its file MANIFEST was truncated, or a file in the folder 'snapshots' is missing.");
        }

        return state;
    }

    /// <summary>
    /// Reads the head of a state, one value at a time. Call it before the group's next checkpoint, which overwrites the head.
    /// </summary>
    public IEnumerable<byte[]> HeadOf(StoredState state)
    {
        var bytes = 0L;
        for (var number = 0; Disk.Find(RecordFormat.HeadKey(state.Store, number)) is { } part; number++)
        {
            bytes += part.Length;
            yield return part;
        }

        foreach (var part in StoredSections.Read(Disk, state.Store))
        {
            bytes += part.Length;
            yield return part;
        }

        _stores[state.Store] = (state.Sizes, bytes);
    }

    /// <summary>
    /// The records on disk behind a cache. Once a commit begins to drop the store, reads throw instead of reporting missing keys.
    /// </summary>
    /// <param name="cache">The cache.</param>
    /// <param name="view">A view that was taken before this call, and keeps the records; null for the present ones.</param>
    public StoredRecords RecordsOf(RecordCache cache, IDiskView? view = null)
    {
        var store = cache?.Store?.Number ?? throw new ArgumentException("The cache belongs to no store.", nameof(cache));

        // A view that was taken before the store was dropped keeps its records, so reads of that view need no check.
        var isSafeFromDrop = view is not null && !IsDropped(store);
        return new(view ?? Disk, store, cache.Space, isSafeFromDrop ? null : _isDropped);
    }

    /// <summary>Whether a commit has begun to drop a store.</summary>
    public bool IsDropped(uint store) => _droppedStores.ContainsKey(store);

    /// <summary>A new and empty store. It does not block.</summary>
    public CachedStore Create()
    {
        var store = new CachedStore(Interlocked.Increment(ref _lastStore), Slabs);
        _stores[store.Number] = ([], 0);
        return store;
    }

    /// <summary>
    /// Gives up a store, which gets no more checkpoints. The next commit drops it. A store that has a head is dropped only by the commit of
    /// the group's next head.
    /// </summary>
    public void Abandon(uint store)
    {
        lock (_commitLock)
        {
            var isInCatalog = _states.Values.Any(state => state.Store == store);
            if (isInCatalog)
            {
                return;
            }

            if (_stores.TryRemove(store, out _))
            {
                _storesToDrop.Add(store);
            }
        }
    }

    /// <summary>Frees the space of a store that a commit has dropped.</summary>
    public void Reclaim(uint store, CancellationToken cancellation) =>
        Disk.Compact(RecordFormat.Key(store), RecordFormat.Key(store + 1), cancellation);

    /// <summary>The next commit deletes the state of a group. The group must not return before that.</summary>
    public void Remove(GroupId group)
    {
        lock (_commitLock)
        {
            if (_states.TryRemove(group, out var state))
            {
                _groupsToRemove.Add(group);
                Abandon(state.Store);
            }
        }
    }

    /// <summary>Makes the checkpoints of some groups durable, all or none.</summary>
    public void Commit(params IReadOnlyList<ReplicaCheckpoint> checkpoints)
    {
        lock (_commitLock)
        {
            // A checkpoint with a head becomes its group's new state. A checkpoint without a head only adds records to an import.
            var states = checkpoints
                .Where(static next => next.Head is not null)
                .Select(next => new StoredState(next.Group, _owner, next.Store, next.Index, next.Term, next.Sizes))
                .ToDictionary(static state => state.Group);
            var dropped = _storesToDrop.Concat(checkpoints.Select(StoreReplacedBy).OfType<uint>()).ToList();

            _risingKeys.Find(checkpoints);
            var headBytes = new Dictionary<uint, long>();
            var sections = new Dictionary<uint, StoredSections>();
            Disk.Commit(batch =>
            {
                WriteCatalog(batch, states, dropped);
                if (states.Count == 0 && _groupsToRemove.Count == 0)
                {
                    batch.BeginFile(); // The catalog is unchanged, so this is the only file: a part of an import.
                }

                foreach (var next in checkpoints.OrderBy(static next => next.Store))
                {
                    headBytes[next.Store] = WriteHead(batch, next);

                    // Forget the store's sections until this commit succeeds. After a failure it is unknown which ones the disk has.
                    _sections.Remove(next.Store, out var previousSections);
                    sections[next.Store] = StoredSections.Write(Disk, batch, next.Store, next.Sections, previousSections);
                    WriteChanges(batch, next);
                }
            });

            // The commit is durable, so update the bookkeeping in memory.
            foreach (var next in checkpoints)
            {
                _stores[next.Store] = (next.Sizes, headBytes[next.Store] + sections[next.Store].Bytes);
                _sections[next.Store] = sections[next.Store];
            }

            foreach (var state in states.Values)
            {
                _states[state.Group] = state;
            }

            foreach (var store in dropped)
            {
                _stores.TryRemove(store, out _);
                _sections.Remove(store);
                _risingKeys.Forget(store);
            }

            _storesToDrop.Clear();
            _groupsToRemove.Clear();
        }
    }

    /// <summary>
    /// Reads about the given number of bytes from a key on, to find damage. Returns the next key to check; null at the end.
    /// </summary>
    public byte[]? Check(byte[] from, long bytes)
    {
        var bytesLeft = bytes;
        byte[]? nextKey = null;
        Disk.Read(from, RecordFormat.Key(uint.MaxValue), (key, value) =>
        {
            if (bytesLeft <= 0)
            {
                nextKey = key.ToArray();
                return false;
            }

            bytesLeft -= key.Length + value.Length + BytesBesideKey;
            return true;
        });
        return nextKey;
    }

    // Writes the changes of one key space. A run gets a file of its own, and so do the changes before it. In one file with
    // the head, those would span all of the store's records.
    [MethodImpl(MethodImplOptions.AggressiveOptimization)] // Called too rarely for the JIT to treat it as hot.
    private static void Write(IDiskBatch batch, byte[] prefix, RecordCheckpoint records, int? runStart)
    {
        var bytes = new ArrayBufferWriter<byte>();
        var index = 0;
        foreach (var change in records.Changes)
        {
            if (runStart is not null && (index == 0 || index == runStart))
            {
                batch.BeginFile();
            }

            index++;
            bytes.ResetWrittenCount();
            bytes.Write(prefix);
            bytes.Write(change.Key);
            if (change.IsRemoval)
            {
                batch.Delete(bytes.WrittenSpan);
            }
            else
            {
                var keyBytes = bytes.WrittenCount;
                RecordFormat.Write(bytes, change.Record);
                batch.Put(bytes.WrittenSpan[..keyBytes], bytes.WrittenSpan[keyBytes..]);
            }
        }

        if (runStart is not null)
        {
            batch.BeginFile();
        }
    }

    // If a checkpoint gives its group a new store, returns the group's old store, which the commit must drop. Otherwise returns null.
    private uint? StoreReplacedBy(ReplicaCheckpoint next)
    {
        var old = StateOf(next.Group);
        Invariant.Require(_stores.ContainsKey(next.Store), "a dropped store never returns");
        Invariant.Require(next.Head is not null || old?.Store != next.Store, "only a store without a head changes without one");
        Invariant.Require(next.Head is null || old is null || old.Index <= next.Index, "checkpoints are written in their order");
        var changesStore = next.Head is not null && old?.Store != next.Store;
        return changesStore ? old?.Store : null;
    }

    private void WriteCatalog(IDiskBatch batch, Dictionary<GroupId, StoredState> states, List<uint> dropped)
    {
        foreach (var store in dropped)
        {
            _droppedStores[store] = true;
            batch.DeleteRange(RecordFormat.Key(store), RecordFormat.Key(store + 1));
        }

        foreach (var group in states.Keys.Union(_groupsToRemove).OrderBy(static group => group.Value))
        {
            if (states.TryGetValue(group, out var state))
            {
                batch.Put(RecordFormat.Key(group), RecordFormat.Encode(state));
            }
            else
            {
                batch.Delete(RecordFormat.Key(group));
            }
        }
    }

    private long WriteHead(IDiskBatch batch, ReplicaCheckpoint next)
    {
        var partNumber = 0;
        var bytes = 0L;
        foreach (var part in next.Head ?? [])
        {
            batch.Put(RecordFormat.HeadKey(next.Store, partNumber), part.Span);
            partNumber++;
            bytes += part.Length;
        }

        // The previous head may have had more parts than this one. Delete the surplus.
        while (Disk.Find(RecordFormat.HeadKey(next.Store, partNumber)) is not null)
        {
            batch.Delete(RecordFormat.HeadKey(next.Store, partNumber));
            partNumber++;
        }

        return bytes;
    }

    private void WriteChanges(IDiskBatch batch, ReplicaCheckpoint next)
    {
        foreach (var (cache, records) in next.Changes.Spaces)
        {
            var prefix = RecordFormat.Key(next.Store, cache.Space);
            var spaceHasRecords = records.Count > 0; // This counts all records of the key space, not only the changed ones.
            if (spaceHasRecords)
            {
                Write(batch, prefix, records, cache.Space == KeySpace.Records ? _risingKeys.RunStartOf(next.Store) : null);
            }
            else if (_stores[next.Store].Sizes.Any(size => size.Space == cache.Space && size.Count > 0))
            {
                // This key space had records at the last checkpoint and is empty now, so one range delete clears it.
                batch.DeleteRange(prefix, RecordFormat.Key(next.Store, cache.Space + 1));
            }
        }
    }

    // The lowest store number above the given one that has any key on the disk; null if there is none.
    private uint? StoreAfter(uint store)
    {
        uint? laterStore = null;
        Disk.Read(RecordFormat.Key(store + 1), RecordFormat.Key(uint.MaxValue), (key, _) =>
        {
            laterStore = RecordFormat.StoreOf(key);
            return false;
        });
        return laterStore;
    }
}
