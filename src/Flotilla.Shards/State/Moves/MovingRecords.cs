using Flotilla.Data;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Moves;

/// <summary>
/// Follows the writes to the slots of a move during one attempt. So the source reads its live records, and keeps no older ones.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A slot's digest is the sum over its present records before <see cref="Unscanned"/>. It does not depend on what was sent, so the
/// target accepts no move that has missed a change.</item>
/// <item>A key is <em>changed</em> from a write until a round takes it or sends it. Scans send no changed key, so they end however fast
/// clients add records.</item>
/// <item>A changed key that had no record, and has none again, is forgotten. So short-lived records take no memory.</item>
/// </list>
/// </remarks>
internal sealed class MovingRecords(ChecksummedStore store, SlotEpochs slots)
{
    private readonly UInt128[] _sinceStart = new UInt128[slots.Count];
    private BTree _changed = new(); // with the version before the first write

    /// <summary>All records of the shard.</summary>
    public ChecksummedStore Store => store;

    public SlotSet Slots { get; } = slots.Slots;

    public SlotIndexes Indexes { get; } = new(slots.Slots);

    /// <summary>By the slot's index.</summary>
    public UInt128[] Digests { get; } = new UInt128[slots.Count];

    /// <summary>The first key that the first scan has not added to the digests; null after its end.</summary>
    public byte[]? Unscanned { get; set; } = [];

    /// <summary>After the first scan: a slot's digest when the attempt began.</summary>
    public UInt128 FirstDigest(int index) => Digests[index] - _sinceStart[index];

    /// <summary>A record is about to be written, or to be removed if there is no version.</summary>
    /// <returns>The bytes of the old value that it has read.</returns>
    public int Note(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version? version, long expiresAtMs)
    {
        var index = Indexes.IndexOf(Slot.Of(key));
        if (index < 0)
        {
            return 0;
        }

        var before = store.TryGet(key, out var old) ? ItemDigest.OfRecord(key, old.Value.Span, old.Version, old.ExpiresAtMs) : 0;
        var after = version is null ? 0 : ItemDigest.OfRecord(key, value, version.Value, expiresAtMs);
        _sinceStart[index] += after - before;
        if (Unscanned is null || key.SequenceCompareTo(Unscanned) < 0)
        {
            Digests[index] += after - before;
        }

        if (!_changed.TryGet(key, out var first))
        {
            _changed.Put(key, [], old.Version, 0);
        }
        else if (first.Version.IsNone && version is null)
        {
            _changed.Remove(key);
        }

        return old.Value.Length;
    }

    public bool IsChanged(ReadOnlySpan<byte> key) => _changed.TryGet(key, out _);

    /// <summary>The present state of a key was sent.</summary>
    public void Sent(ReadOnlySpan<byte> key) => _changed.Remove(key);

    /// <summary>The changed keys, for a round.</summary>
    public BTree TakeChanged()
    {
        (var taken, _changed) = (_changed, new BTree());
        return taken;
    }
}
