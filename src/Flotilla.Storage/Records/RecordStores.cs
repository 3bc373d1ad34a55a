using System.Buffers;
using System.Collections.Concurrent;
using Flotilla.Data.Cache;
using Flotilla.Machines.Disk;
using Flotilla.Raft;

namespace Flotilla.Storage.Records;

/// <summary>The states of all replicas of a node on one <see cref="IRecordDisk"/>. One thread at a time, which may block.</summary>
/// <remarks>
/// <list type="number">
/// <item>A replica's changes, its head and the index of its last entry are one commit (hazard 14).</item>
/// <item>A state from elsewhere is written into a new store. One commit gives it a head and drops the old store. The first commit
/// after a start drops stores without a head.</item>
/// <item>A state never goes back to an earlier entry or a dropped store. A start refuses one that is older than the beginning of its
/// log (hazard 27).</item>
/// </list>
/// </remarks>
public sealed class RecordStores
{
    private readonly IRecordDisk _disk;
    private readonly Dictionary<GroupId, StoredState> _states = [];
    private readonly HashSet<uint> _headless = [];
    private readonly SortedSet<uint> _abandoned = []; // dropped with the next commit, since a full disk must not prevent a start
    private readonly ConcurrentDictionary<uint, bool> _dropped = [];
    private uint _lastStore;

    /// <summary>Finds the states on a disk. It reads no records, and writes nothing.</summary>
    public RecordStores(IRecordDisk disk)
    {
        ArgumentNullException.ThrowIfNull(disk);
        _disk = disk;
        disk.Read(RecordFormat.Key(RecordFormat.Catalog), RecordFormat.Key(RecordFormat.Catalog + 1), (key, value) =>
        {
            var state = RecordFormat.ReadState(key, value);
            return _states.TryAdd(state.Group, state);
        });
        var used = _states.Values.Select(static state => state.Store).ToHashSet();
        while (StoreAfter(_lastStore) is { } store)
        {
            _abandoned.Add(_lastStore = store);
        }

        _abandoned.ExceptWith(used);
        _lastStore = used.Append(_lastStore).Max();
    }

    /// <summary>The state from which a group's log continues; null if it has none, and needs none.</summary>
    /// <exception cref="DamagedRecordsException">The log has released entries that the state lacks.</exception>
    public StoredState? Recover(GroupId group, LogIndex logBase)
    {
        var state = _states.GetValueOrDefault(group);
        return (state?.Index ?? LogIndex.Zero) is var index && index >= logBase ? state : throw new DamagedRecordsException(
            $"The log of group {group} begins behind entry {logBase}, but its records end at entry {index}. "
            + $"Their folder was replaced, or its file MANIFEST was cut. {Rebuilding.Advice}");
    }

    /// <summary>Reads the head of a group's present state.</summary>
    public IEnumerable<byte[]> HeadOf(GroupId group) => Enumerable.Range(0, _states[group].Parts).Select(part =>
        _disk.Find(RecordFormat.HeadKey(_states[group].Store, part))
        ?? throw new DamagedRecordsException($"Part {part} of the state of group {group} is missing. {Rebuilding.Advice}"));

    /// <summary>The records of a store. Any thread. Once a commit begins to drop it, reads fail where they would find nothing.</summary>
    /// <param name="store">The store.</param>
    /// <param name="view">A view that was taken before this call, and keeps the records; null for the present ones.</param>
    public StoredRecords RecordsOf(uint store, IDiskView? view = null) =>
        new(view ?? _disk, store, view is null || _dropped.ContainsKey(store) ? _dropped.ContainsKey : null);

    /// <summary>The number of a new and empty store.</summary>
    public uint Create()
    {
        _headless.Add(++_lastStore);
        return _lastStore;
    }

    /// <summary>Writes records into a new store, so that a large state need not fit into memory.</summary>
    public void Import(uint store, RecordCheckpoint records)
    {
        ArgumentNullException.ThrowIfNull(records);
        Invariant.Require(_headless.Contains(store), "only a store without a head changes without one");
        Commit([], batch => Write(batch, store, records));
    }

    /// <summary>A new store will get no head. The next commit drops it.</summary>
    public void Abandon(uint store)
    {
        Invariant.Require(_headless.Remove(store), "only a store without a head is abandoned");
        _abandoned.Add(store);
    }

    /// <summary>Makes the checkpoints of some groups durable, all or none.</summary>
    public void Commit(params IReadOnlyList<ReplicaCheckpoint> checkpoints)
    {
        var steps = checkpoints.Select(next => (Old: _states.GetValueOrDefault(next.Group), Next: next)).ToList();
        foreach (var (old, next) in steps)
        {
            Invariant.Require(old?.Store == next.Store || _headless.Contains(next.Store), "a dropped store never returns");
            Invariant.Require(old is null || old.Index <= next.Index, "checkpoints are written in their order");
        }

        var replaced = steps.Where(static step => step.Old is { } old && old.Store != step.Next.Store);
        Commit(replaced.Select(static step => step.Old!.Store), batch =>
        {
            foreach (var next in checkpoints.OrderBy(static next => next.Group.Value))
            {
                batch.Put(RecordFormat.Key(next.Group), RecordFormat.Encode(next.State));
            }

            foreach (var (old, next) in steps.OrderBy(static step => step.Next.Store))
            {
                WriteHead(batch, next, partsBefore: old?.Store == next.Store ? old.Parts : 0);
                Write(batch, next.Store, next.Records);
            }
        });
        foreach (var (_, next) in steps)
        {
            _states[next.Group] = next.State;
            _headless.Remove(next.Store);
        }
    }

    /// <summary>Deletes the state of a group, if it has one.</summary>
    public void Remove(GroupId group)
    {
        if (_states.TryGetValue(group, out var state))
        {
            Commit([state.Store], batch => batch.Delete(RecordFormat.Key(group)));
            _states.Remove(group);
        }
    }

    /// <summary>Frees the space of what was deleted in a store, or of a dropped store. Any thread.</summary>
    public void Compact(uint store) => _disk.Compact(RecordFormat.Key(store), RecordFormat.Key(store + 1));

    private static void WriteHead(IDiskBatch batch, ReplicaCheckpoint checkpoint, int partsBefore)
    {
        for (var part = 0; part < checkpoint.Head.Count; part++)
        {
            batch.Put(RecordFormat.HeadKey(checkpoint.Store, part), checkpoint.Head[part]);
        }

        for (var part = checkpoint.Head.Count; part < partsBefore; part++)
        {
            batch.Delete(RecordFormat.HeadKey(checkpoint.Store, part));
        }
    }

    private static void Write(IDiskBatch batch, uint store, RecordCheckpoint records)
    {
        var (prefix, bytes) = (RecordFormat.Key(store, KeySpace.Records), new ArrayBufferWriter<byte>());
        foreach (var change in records.Changes)
        {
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
    }

    private void Commit(IEnumerable<uint> dropped, Action<IDiskBatch> write)
    {
        _disk.Commit(batch =>
        {
            foreach (var store in dropped.Concat(_abandoned))
            {
                _dropped[store] = true;
                batch.DeleteRange(RecordFormat.Key(store), RecordFormat.Key(store + 1));
            }

            write(batch);
        });
        _abandoned.Clear();
    }

    private uint? StoreAfter(uint store)
    {
        uint? next = null;
        _disk.Read(RecordFormat.Key(store + 1), RecordFormat.Key(uint.MaxValue), (key, _) =>
        {
            next = RecordFormat.StoreOf(key);
            return false;
        });
        return next;
    }
}
