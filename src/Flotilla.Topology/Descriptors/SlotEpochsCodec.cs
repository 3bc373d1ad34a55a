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

        var slots = form == SlotRanges ? ReadRuns(ref from) : SlotSet.OfBitmap(from.Take(SlotSet.BitmapBytes).Span);
        from.Require(!slots.IsEmpty, "there are epochs without slots");
        return SlotEpochs.OfEach(slots, ReadEpochs(ref from, slots.Count));
    }

    private static void WriteSlots(EncodedWriter to, SlotSet slots)
    {
        var runs = new EncodedWriter();
        var ranges = slots.Ranges();
        runs.Varint((uint)ranges.Count);
        var next = 0;
        foreach (var range in ranges)
        {
            runs.Varint((uint)(range.First.Value - next));
            runs.Varint((uint)(range.Count - 1));
            next = range.Last.Value + 1;
        }

        if (runs.Length <= SlotSet.BitmapBytes)
        {
            to.Byte(SlotRanges);
            to.Append(runs.Written.Span);
            return;
        }

        to.Byte(SlotBitmap);
        to.Append(slots.Bitmap());
    }

    private static SlotSet ReadRuns(ref EncodedReader<MalformedBodyException> from)
    {
        var ranges = new SlotRange[from.Count(Slot.Count / 2, minBytes: 2)];
        var next = 0UL;
        for (var i = 0; i < ranges.Length; i++)
        {
            var first = next + from.Varint(Slot.Count);
            next = first + from.Varint(Slot.Count) + 1;
            from.Require(next <= Slot.Count, "there is no such slot");
            ranges[i] = SlotRange.Of((int)first, (int)next - 1);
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
            var before = runs.Length;
            runs.Varint(epoch.Value - lowest);
            perSlotBytes += count * (runs.Length - before);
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

    private static uint[] ReadEpochs(ref EncodedReader<MalformedBodyException> from, int slots)
    {
        var lowest = (uint)from.Varint(uint.MaxValue);
        from.Require(lowest > 0, "a slot is owned under no epoch");
        var form = from.Byte();
        from.Require(form <= EpochPerSlot, "the epochs have no known form");
        if (form == EqualEpochs)
        {
            return [lowest];
        }

        var epochs = new uint[slots];
        for (var i = 0; i < slots;)
        {
            var epoch = lowest + (uint)from.Varint(uint.MaxValue - lowest);
            var run = form == EpochRuns ? (int)from.Varint(Slot.Count) + 1 : 1;
            from.Require(run <= slots - i, "there are more epochs than slots");
            epochs.AsSpan(i, run).Fill(epoch);
            i += run;
        }

        return epochs;
    }
}
