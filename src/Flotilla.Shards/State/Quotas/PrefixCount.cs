using Flotilla.Primitives;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Quotas;

/// <summary>Counts the records under a quota's prefix in a shard's slots, including the records of nested quotas.</summary>
/// <remarks>
/// A background scan counts the keys in order while writes continue. <see cref="Hand"/> is the scan's position, like the hand of a clock. A
/// write to a key before that position is added to the scan's sum at once. A write to a later key is not, because the scan will see that
/// key when it gets there.
/// So the sum is exact when the scan reaches the end.
/// </remarks>
internal sealed class PrefixCount(byte[] prefix)
{
    // Flags in the encoding.
    private const int HasTotal = 1;
    private const int HasScanPosition = 2;

    private RecordCount _scanned; // the sum of the scan so far

    public byte[] Prefix { get; } = prefix;

    /// <summary>The number and size of the records; null until the first count has finished. During a recount, it is an estimate.</summary>
    public RecordCount? Total { get; private set; }

    /// <summary>The first key that was not counted yet; null if all were.</summary>
    public byte[]? Hand { get; private set; } = prefix;

    /// <summary>How many records this quota has evicted.</summary>
    public long Evicted { get; set; }

    /// <summary>How many writes this replica has refused for this quota since its start.</summary>
    public long Refused { get; set; }

    /// <summary>
    /// How much of the prefix's data belongs to a set of slots, from 0 (nothing) to <see cref="Slot.Count"/> (all of it).
    /// </summary>
    public int PartIn(SlotSet slots)
    {
        if (!Quota.HasTag(Prefix))
        {
            return slots.Count;
        }

        // With a hash tag, all keys of the prefix are in one slot.
        return slots.Contains(Slot.Of(Prefix)) ? Slot.Count : 0;
    }

    /// <summary>Accounts for a write or a removal of a key under the prefix.</summary>
    public void Add(ReadOnlySpan<byte> key, RecordCount change)
    {
        Total = Total?.Plus(change);
        if (Hand is not null && key.SequenceCompareTo(Hand) < 0)
        {
            _scanned = _scanned.Plus(change);
        }
    }

    /// <summary>Adds the records that the scan has just passed, and moves the scan to its next key, which is null at the end.</summary>
    public void Advance(RecordCount passed, byte[]? nextKey)
    {
        _scanned = _scanned.Plus(passed);
        Hand = nextKey;
        if (nextKey is null)
        {
            Total = _scanned;
        }
    }

    /// <summary>Begins to count again, unless the prefix has the same slots as before.</summary>
    public void ChangeSlots(SlotSet before, SlotSet after)
    {
        var partBefore = PartIn(before);
        if (Quota.HasTag(Prefix) && partBefore == PartIn(after))
        {
            return;
        }

        // Until the new count has finished, the old total is scaled to the new number of slots, as an estimate.
        if (partBefore > 0 && Total is { } total)
        {
            var factor = (double)PartIn(after) / partBefore;
            Total = new RecordCount((long)(total.Keys * factor), Expiring: 0, (long)(total.Bytes * factor));
        }
        else
        {
            Total = null;
        }

        Hand = Prefix;
        _scanned = default;
    }

    /// <summary>Encodes the count for a checkpoint (<c>Head</c>). An estimate may be negative, so the numbers have 64 bits.</summary>
    public void Write(EncodedWriter to)
    {
        to.Byte((byte)((Total is null ? 0 : HasTotal) | (Hand is null ? 0 : HasScanPosition)));
        to.Bytes(Hand ?? []);
        to.Int64(Total?.Keys ?? 0);
        to.Int64(Total?.Bytes ?? 0);
        to.Int64(_scanned.Keys);
        to.Int64(_scanned.Bytes);
        to.Int64(Evicted);
    }

    public void Read(ref EncodedReader<MalformedImageException> from)
    {
        var flags = from.Byte();
        var nextKey = from.Bytes();
        var total = new RecordCount(from.Int64(), 0, from.Int64());
        Total = (flags & HasTotal) == 0 ? null : total;
        Hand = (flags & HasScanPosition) == 0 ? null : nextKey.ToArray();
        _scanned = new RecordCount(from.Int64(), 0, from.Int64());
        Evicted = from.Int64();
    }
}
