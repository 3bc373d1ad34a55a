using System.Runtime.InteropServices;
using Flotilla.Data.Pages;
using Flotilla.Data.Tree;

namespace Flotilla.Data.Cache;

/// <summary>
/// The puts and removals that a <see cref="RecordCache"/> has received between two checkpoints, in order. The disk does not have them yet,
/// so they are replayed over whatever is read from it. They are indexed by key only when a disk read may need that, so a put to a cache
/// with free capacity just appends. Once <see cref="Next"/> is set, any thread may read <see cref="Changes"/>.
/// <para>There are three kinds of put. <see cref="Put"/> copies the value. <see cref="PutKept"/> keeps a reference to it.
/// <see cref="PutInBuffer"/> is for a record that changes often: <see cref="RewrittenRecords"/> overwrites it in place.</para>
/// </summary>
internal sealed class ChangeLog
{
    private const int BytesBesideCell = 80; // overhead per change in the list, the index and a checkpoint's sort
    private const int ChangesIndexedPerCall = 2048;

    // Maps each key to the position of its last change in Changes (see VersionFor). The tree's pages grow in large steps, because each
    // step leaves the old page as garbage.
    private readonly BTree _index = new(new HeapPages(), TreeLimits.Default with { GrowthSteps = 4 });

    // For each key, the last value that PutKept has stored. The next such put releases that value.
    private readonly Dictionary<ReadOnlyMemory<byte>, PageId> _lastKept = new(SameBytes.Instance);

    private int _indexedCount; // How many changes, from the first on, are in _index.

    /// <summary>The sequence number of this log within its cache, starting at 0.</summary>
    public long Number { get; init; }

    public ChangeList Changes { get; } = new();

    /// <summary>The number of writes to this log. A rewrite counts even if it adds nothing to <see cref="Changes"/>.</summary>
    public long Writes { get; private set; }

    /// <summary>The approximate memory that this log uses.</summary>
    public long Bytes => Changes.Bytes + ((long)Changes.Count * BytesBesideCell);

    /// <summary>The approximate memory of its removals.</summary>
    public long RemovalBytes { get; private set; }

    /// <summary>The log with the later changes; null while new changes still go to this log.</summary>
    public ChangeLog? Next { get; set; }

    /// <summary>Adds a put, with a copy of its value.</summary>
    public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        if (value.Length > TreeLimits.Default.InlineValueBytes)
        {
            PutKept(key, value.ToArray(), version, expiresAtMs);
        }
        else
        {
            Writes++;
            Changes.Add(new Cell.Draft(key, value, version, expiresAtMs), isRemoval: false);
        }
    }

    /// <summary>Adds a put of an immutable value, without a copy.</summary>
    public void PutKept(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value, Version version, long expiresAtMs)
    {
        Writes++;
        var kept = Changes.Keep(value);
        var keptKey = Changes.Add(new Cell.Draft(key, [], version, expiresAtMs, kept), isRemoval: false);

        // Release the key's previous value. Otherwise short commands that change a long value again and again would fill the memory.
        ref var lastKept = ref CollectionsMarshal.GetValueRefOrAddDefault(_lastKept, keptKey, out var hasPreviousValue);
        if (hasPreviousValue)
        {
            Changes.Drop(lastKept);
        }

        lastKept = kept;
    }

    /// <summary>Adds a put in a buffer of its own, with this much spare capacity. Returns the buffer.</summary>
    public byte[] PutInBuffer(in Cell.Draft draft, int spareBytes)
    {
        Writes++;
        return Changes.AddInBuffer(draft, spareBytes);
    }

    /// <summary>Counts a write that has overwritten a buffer of this log.</summary>
    public void NoteOverwrite() => Writes++;

    public void Remove(ReadOnlySpan<byte> key)
    {
        Writes++;
        Changes.Add(new Cell.Draft(key, [], Version.None, 0), isRemoval: true);
        RemovalBytes += key.Length + BytesBesideCell;
    }

    /// <summary>
    /// Indexes a few more changes of this log and the later ones. A completed disk read needs the whole index, and building it only then
    /// would stall the loop.
    /// </summary>
    public void IndexSomeChanges()
    {
        var left = ChangesIndexedPerCall;
        for (var log = this; log is not null && left > 0; log = log.Next)
        {
            left -= log.Index(left);
        }
    }

    /// <summary>Whether this log or a later one has a change of a key.</summary>
    public bool HasChangeOf(ReadOnlySpan<byte> key)
    {
        for (var log = this; log is not null; log = log.Next)
        {
            log.Index(int.MaxValue);
            if (log._index.Contains(key))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Applies the last change of each key in a range to a tree.</summary>
    public void Replay(KeyRange range, BTree tree)
    {
        Index(int.MaxValue);
        var replayer = new Replayer(Changes, tree);
        range.Visit(_index, ref replayer);
    }

    /// <summary>The last changes of the first keys of a range, in key order.</summary>
    public List<Change> LastChangesIn(KeyRange range, int maxKeys)
    {
        Index(int.MaxValue);
        var collector = new Collector(Changes, maxKeys);
        range.Visit(_index, ref collector);
        return collector.Found;
    }

    // A BTree stores records, not numbers. So _index stores the position of a change as the version of a record that has no value.
    private static Version VersionFor(int position) => new(SlotEpoch: 0, ModeEpoch: 0, Counter: (ulong)position, Sub: 0);

    private static int PositionIn(Version version) => (int)version.Counter;

    // Adds at most the given number of changes to the index. Returns how many were added.
    private int Index(int maxChanges)
    {
        var count = Math.Min(maxChanges, Changes.Count - _indexedCount);
        for (var i = 0; i < count; i++)
        {
            _index.Put(Changes.KeyAt(_indexedCount), value: [], VersionFor(_indexedCount), expiresAtMs: 0);
            _indexedCount++;
        }

        return count;
    }

    private readonly struct Collector(ChangeList changes, int maxKeys) : IRecordVisitor
    {
        public List<Change> Found { get; } = [];

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            Found.Add(changes[PositionIn(version)]);
            return Found.Count < maxKeys;
        }
    }

    private readonly struct Replayer(ChangeList changes, BTree tree) : IRecordVisitor
    {
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            changes[PositionIn(version)].ApplyTo(tree);
            return true;
        }
    }
}
