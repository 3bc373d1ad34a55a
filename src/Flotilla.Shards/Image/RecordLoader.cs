using Flotilla.Data;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Image;

/// <summary>Receives a record of an image. The spans are valid during the call.</summary>
/// <param name="key">The key.</param>
/// <param name="value">The value.</param>
/// <param name="version">The record's version.</param>
/// <param name="expiresAtMs">When it expires, in milliseconds of log time since the Unix epoch; 0 for never.</param>
public delegate void ImageRecordHandler(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs);

/// <summary>
/// Loads the records of a snapshot into a store, in key order. It also rebuilds the data that a snapshot omits because it follows from the
/// records: the expiry index, the counts, and the index and checksums of the records that unfinished slot moves have brought.
/// <para>If <paramref name="passes"/> is set, the loader stores nothing, and only passes each record to <paramref name="handler"/>.</para>
/// </summary>
internal sealed class RecordLoader(IRecordStore store, bool passes = false, ImageRecordHandler? handler = null)
{
    private IncomingMove[] _moves = [];
    private byte[] _lastKey = new byte[64];
    private int _lastKeyBytes; // 0 before the first key, since no key is empty

    /// <summary>The number of records.</summary>
    public long Count { get; private set; }

    /// <summary>The records' expiry times.</summary>
    public ExpiryIndex Due { get; } = new(store.OpenIndex(KeySpace.Expiry));

    /// <summary>The records of open moves.</summary>
    public StagedKeys Staged { get; } = new(store.OpenIndex(KeySpace.Staged));

    /// <summary>The records and bytes in each slot.</summary>
    public SlotCounts Counts { get; } = new();

    /// <summary>The store.</summary>
    public IRecordStore Store => store;

    /// <summary>Tells the loader about the slot moves that are bringing records here. Call it before the first record.</summary>
    public void Expect(Ownership ownership)
    {
        _moves = [.. ownership.Incoming.Where(static move => move.IsUndecided)];
        foreach (var move in _moves)
        {
            move.Digests = new UInt128[move.Slots.Count];
            move.HighestKey = []; // The keys arrive in ascending order, so Keep raises this bound with each record of the move.
        }
    }

    /// <summary>Whether this key may come next.</summary>
    public bool IsNext(ReadOnlySpan<byte> key) => key.SequenceCompareTo(_lastKey.AsSpan(0, _lastKeyBytes)) > 0;

    /// <summary>Adds a record. Its key must be higher than the last one.</summary>
    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        if (passes)
        {
            handler?.Invoke(key, value, version, expiresAtMs);
        }
        else
        {
            Keep(key, value, version, expiresAtMs);
        }

        if (_lastKey.Length < key.Length)
        {
            _lastKey = new byte[key.Length * 2];
        }

        key.CopyTo(_lastKey);
        _lastKeyBytes = key.Length;
        Count++;
    }

    private void Keep(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        store.Insert(key, value, version, expiresAtMs);
        Due.Change(key, 0, expiresAtMs);
        var slot = Slot.Of(key);
        Counts.Add(slot, key, RecordCount.Of(key, value, expiresAtMs));
        foreach (var move in _moves)
        {
            if (move.Slots.Slots.Contains(slot))
            {
                Staged.Add(move, slot, key);
                move.HighestKey = key.ToArray();
                move.Digests[move.Slots.Slots.CountBelow(slot)] += ItemDigest.OfRecord(key, value, version, expiresAtMs);
            }
        }
    }
}
