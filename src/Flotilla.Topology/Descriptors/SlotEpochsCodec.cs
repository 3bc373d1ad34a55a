using Flotilla.Primitives;
using Flotilla.Topology.Sealing;

namespace Flotilla.Topology.Descriptors;

/// <summary>
/// Encodes slots with their epochs. First the slots: form 0 none; 1 ranges (count, then for each range the gap before it and its
/// length - 1); 2 a bitmap of 2048 bytes. Then the epochs, in the order of the slots: the lowest epoch, and the difference of
/// each one to it: form 0 all 0; 1 runs (difference, length - 1); 2 one number per slot. The writer chooses the shorter form.
/// Slots take at most 2 KiB, and epochs about 1 byte per slot (at most 5).
/// </summary>
internal static class SlotEpochsCodec
{
    public static void Write(EncodedWriter to, SlotEpochs slots)
    {
        if (slots.Count == 0)
        {
            to.Byte(0);
            return;
        }

        WriteSlots(to, slots.Slots);
        WriteEpochs(to, slots);
    }

    public static SlotEpochs Read(ref EncodedReader<MalformedBodyException> from)
    {
        var form = from.Byte();
        from.Require(form <= 2, "the slots have no known form");
        if (form == 0)
        {
            return SlotEpochs.Empty;
        }

        var slots = form == 1 ? ReadRuns(ref from) : SlotSet.OfBitmap(from.Take(SlotSet.BitmapBytes).Span);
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
            to.Byte(1);
            to.Append(runs.Written.Span);
            return;
        }

        to.Byte(2);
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
            to.Byte(0);
            return;
        }

        var runs = new EncodedWriter();
        var eachBytes = 0;
        foreach (var (epoch, count) in owned)
        {
            var before = runs.Length;
            runs.Varint(epoch.Value - lowest);
            eachBytes += count * (runs.Length - before);
            runs.Varint((uint)count - 1);
        }

        if (runs.Length <= eachBytes)
        {
            to.Byte(1);
            to.Append(runs.Written.Span);
            return;
        }

        to.Byte(2);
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
        from.Require(form <= 2, "the epochs have no known form");
        if (form == 0)
        {
            return [lowest];
        }

        var epochs = new uint[slots];
        for (var i = 0; i < slots;)
        {
            var epoch = lowest + (uint)from.Varint(uint.MaxValue - lowest);
            var run = form == 1 ? (int)from.Varint(Slot.Count) + 1 : 1;
            from.Require(run <= slots - i, "there are more epochs than slots");
            epochs.AsSpan(i, run).Fill(epoch);
            i += run;
        }

        return epochs;
    }
}
