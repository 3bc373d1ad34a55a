using System.Text;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Moves;

/// <summary>
/// Writes and reads the fields that the log entries and messages of slot moves have in common. <see cref="ShardLogCodec"/> describes the
/// format.
/// </summary>
internal static class MoveEncoding
{
    public static void Id(this EncodedWriter writer, MoveId id)
    {
        writer.Varint(id.Source.Value);
        writer.Varint(id.Begin.Value);
    }

    public static void Attempt(this EncodedWriter writer, MoveAttempt attempt)
    {
        writer.Varint(attempt.Term.Value);
        writer.Varint(attempt.Number);
    }

    /// <summary>Writes the mode epoch and id of a renewal, or nothing for none.</summary>
    public static void Renewal(this EncodedWriter writer, Renewal renewal)
    {
        if (!renewal.IsNone)
        {
            writer.Varint(renewal.ModeEpoch);
            writer.Varint(renewal.Id);
        }
    }

    public static Renewal Renewal<T>(ref this EncodedReader<T> reader)
        where T : IMalformed
    {
        var renewal = new Renewal((uint)reader.Varint(uint.MaxValue), reader.Varint(ulong.MaxValue), EventsFrom: 0);
        reader.Require(!renewal.IsNone, "a renewal has no id");
        return renewal;
    }

    public static void Node(this EncodedWriter writer, NodeId node) => writer.Bytes(Encoding.ASCII.GetBytes(node.Value));

    public static NodeId Node<T>(ref this EncodedReader<T> reader)
        where T : IMalformed
    {
        var id = reader.Bytes().Span;
        reader.Require(!id.IsEmpty && Ascii.IsValid(id), "a node's id is empty, or no ASCII");
        return new NodeId(Encoding.ASCII.GetString(id));
    }

    /// <summary>Writes a set of slots as ranges. Each range is the gap since the previous range, and a length.</summary>
    public static void Set(this EncodedWriter writer, SlotSet set)
    {
        var ranges = set.Ranges();
        writer.Varint((uint)ranges.Count);
        var firstUnusedSlot = 0;
        foreach (var range in ranges)
        {
            writer.Varint((uint)(range.First.Value - firstUnusedSlot));
            writer.Varint((uint)range.Count);
            firstUnusedSlot = range.Last.Value + 1;
        }
    }

    public static void Sets(this EncodedWriter writer, IReadOnlyList<SlotSet> sets)
    {
        writer.Varint((uint)sets.Count);
        foreach (var set in sets)
        {
            writer.Set(set);
        }
    }

    /// <summary>Writes a set of slots, and then their epochs in run-length encoding.</summary>
    public static void Slots(this EncodedWriter writer, SlotEpochs slots)
    {
        writer.Set(slots.Slots);
        foreach (var (epoch, count) in slots.OwnedRuns())
        {
            writer.Varint(epoch.Value);
            writer.Varint((uint)count);
        }
    }

    public static MoveId Id<T>(this ref EncodedReader<T> reader)
        where T : IMalformed => new(new GroupId(reader.Varint(ulong.MaxValue)), reader.Index());

    public static LogIndex Index<T>(this ref EncodedReader<T> reader)
        where T : IMalformed => new(reader.Varint(ulong.MaxValue));

    public static MoveAttempt Attempt<T>(this ref EncodedReader<T> reader)
        where T : IMalformed => new(new Term(reader.Varint(ulong.MaxValue)), (uint)reader.Varint(uint.MaxValue));

    public static SlotSet Set<T>(this ref EncodedReader<T> reader)
        where T : IMalformed
    {
        var ranges = new List<SlotRange>();
        var firstUnusedSlot = 0;
        const int MaxRanges = (Slot.Count / 2) + 1;
        for (var count = reader.Int32(0, MaxRanges); count > 0; count--)
        {
            var minGap = firstUnusedSlot == 0 ? 0 : 1; // Ranges never touch, so only the first range may have a gap of 0.
            var gap = reader.Int32(minGap, Slot.Count - 1);
            var length = reader.Int32(1, Slot.Count);
            reader.Require(firstUnusedSlot + gap + length <= Slot.Count, "there are not so many slots");
            ranges.Add(SlotRange.Of(firstUnusedSlot + gap, firstUnusedSlot + gap + length - 1));
            firstUnusedSlot += gap + length;
        }

        return SlotSet.Of(ranges);
    }

    public static List<SlotSet> Sets<T>(this ref EncodedReader<T> reader)
        where T : IMalformed
    {
        var sets = new List<SlotSet>();
        for (var count = reader.Int32(0, Slot.Count); count > 0; count--)
        {
            sets.Add(reader.Set());
            reader.Require(!sets[^1].IsEmpty, "a set of slots is empty");
        }

        return sets;
    }

    public static SlotEpochs Slots<T>(this ref EncodedReader<T> reader)
        where T : IMalformed
    {
        var set = reader.Set();
        var epochs = new uint[set.Count];
        var epoch = 0u;
        var leftInRun = 0;
        for (var index = 0; index < epochs.Length; index++)
        {
            if (leftInRun == 0)
            {
                var previousEpoch = epoch;
                epoch = (uint)reader.Varint(uint.MaxValue);
                leftInRun = reader.Int32(1, Slot.Count);
                reader.Require(epoch > 0 && epoch != previousEpoch, "an epoch is 0, or two neighbouring runs are one");
            }

            epochs[index] = epoch;
            leftInRun--;
        }

        reader.Require(leftInRun == 0, "there are more epochs than slots");
        return SlotEpochs.OfEach(set, epochs);
    }
}
