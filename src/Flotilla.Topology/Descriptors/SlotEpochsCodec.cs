using Flotilla.Primitives;
using Flotilla.Topology.Sealing;

namespace Flotilla.Topology.Descriptors;

/// <summary>
/// Encodes the slots that a shard owns, and the epoch of each (the count of its changes of owner). Slots and epochs each have several
/// forms, and the writer chooses the shortest. Slots take at most 2 KiB, and epochs about 1 byte per slot (at most 5).
/// </summary>
/// <remarks>
/// Each form begins with one byte. Numbers are varints. Epochs are in slot order, and are written as differences from the lowest.
/// <code>
/// all    = 0 (no slots)  |  slots  lowestEpoch  epochs
/// slots  = 1  count × (gap before the range  length - 1)  |  2  a bitmap of 2048 bytes
/// epochs = 0 (all equal)  |  1  runs of (difference  length - 1)  |  2  one difference for each slot
/// </code>
/// </remarks>
internal static class SlotEpochsCodec
{
    private const byte NoSlots = 0;
    private const byte SlotRanges = 1;
    private const byte SlotBitmap = 2;

    private const byte EqualEpochs = 0;
    private const byte EpochRuns = 1;
    private const byte EpochPerSlot = 2;

    public static void Write(EncodedWriter to, SlotEpochs slots)
    {
        if (slots.Count == 0)
        {
            to.Byte(NoSlots);
            return;
        }

        WriteSlots(to, slots.Slots);
        WriteEpochs(to, slots);
    }

    public static SlotEpochs Read(ref EncodedReader<MalformedBodyException> from)
    {
        var form = from.Byte();
        from.Require(form <= SlotBitmap, "the slots have no known form");
        if (form == NoSlots)
        {
            return SlotEpochs.Empty;
        }

        var slots = form == SlotRanges ? ReadRanges(ref from) : SlotSet.OfBitmap(from.Take(SlotSet.BitmapBytes).Span);
        from.Require(!slots.IsEmpty, "there are epochs without slots");
        return SlotEpochs.OfEach(slots, ReadEpochs(ref from, slots.Count));
    }

    private static void WriteSlots(EncodedWriter to, SlotSet slots)
    {
        var encodedRanges = new EncodedWriter();
        var ranges = slots.Ranges();
        encodedRanges.Varint((uint)ranges.Count);
        var previousEnd = 0; // The first slot after the previous range.
        foreach (var range in ranges)
        {
            encodedRanges.Varint((uint)(range.First.Value - previousEnd));
            encodedRanges.Varint((uint)(range.Count - 1));
            previousEnd = range.Last.Value + 1;
        }

        if (encodedRanges.Length <= SlotSet.BitmapBytes)
        {
            to.Byte(SlotRanges);
            to.Append(encodedRanges.Written.Span);
            return;
        }

        to.Byte(SlotBitmap);
        to.Append(slots.Bitmap());
    }

    private static SlotSet ReadRanges(ref EncodedReader<MalformedBodyException> from)
    {
        var ranges = new SlotRange[from.Count(Slot.Count / 2, minBytes: 2)];
        var previousEnd = 0UL;
        for (var i = 0; i < ranges.Length; i++)
        {
            var first = previousEnd + from.Varint(Slot.Count);
            var last = first + from.Varint(Slot.Count);
            from.Require(last < Slot.Count, "there is no such slot");
            ranges[i] = SlotRange.Of((int)first, (int)last);
            previousEnd = last + 1;
        }

        return SlotSet.Of(ranges);
    }

    private static void WriteEpochs(EncodedWriter to, SlotEpochs slots)
    {
        var owned = slots.OwnedRuns();
        var lowest = owned.Min(static run => run.Epoch.Value);
        to.Varint(lowest);
        if (slots.IsUniform)
        {
            to.Byte(EqualEpochs);
            return;
        }

        var runs = new EncodedWriter();
        var perSlotBytes = 0; // The size of the form with one difference for each slot.
        foreach (var (epoch, count) in owned)
        {
            var difference = epoch.Value - lowest;
            perSlotBytes += count * Encoded.VarintSize(difference);
            runs.Varint(difference);
            runs.Varint((uint)count - 1);
        }

        if (runs.Length <= perSlotBytes)
        {
            to.Byte(EpochRuns);
            to.Append(runs.Written.Span);
            return;
        }

        to.Byte(EpochPerSlot);
        foreach (var (_, epoch) in slots.Entries())
        {
            to.Varint(epoch.Value - lowest);
        }
    }

    // Returns one epoch for each slot, or a single epoch if all slots have the same.
    private static uint[] ReadEpochs(ref EncodedReader<MalformedBodyException> from, int slotCount)
    {
        var lowest = (uint)from.Varint(uint.MaxValue);
        from.Require(lowest > 0, "a slot is owned under no epoch");
        var form = from.Byte();
        from.Require(form <= EpochPerSlot, "the epochs have no known form");
        if (form == EqualEpochs)
        {
            return [lowest];
        }

        var epochs = new uint[slotCount];
        var filled = 0;
        while (filled < slotCount)
        {
            var epoch = lowest + (uint)from.Varint(uint.MaxValue - lowest);
            var runLength = form == EpochRuns ? (int)from.Varint(Slot.Count) + 1 : 1;
            from.Require(runLength <= slotCount - filled, "there are more epochs than slots");
            epochs.AsSpan(filled, runLength).Fill(epoch);
            filled += runLength;
        }

        return epochs;
    }
}
