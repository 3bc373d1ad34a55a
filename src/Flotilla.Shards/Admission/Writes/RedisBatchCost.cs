using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Redis.Collections;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Shards.Admission.Writes;

/// <summary>
/// Estimates what a batch of Redis commands will cost when it is applied, from the records that the leader has now. The leader uses the
/// estimates before it proposes the batch, to throttle expensive batches.
/// </summary>
internal static class RedisBatchCost
{
    private const int BytesPerWork = 2; // So many bytes of a collection that is read and written again make one unit of work.

    /// <summary>Estimates the <see cref="Work"/> of a batch, in addition to its bytes in the log.</summary>
    /// <param name="batch">The batch.</param>
    /// <param name="records">The records.</param>
    /// <param name="tracedWork">The work of its scripts' traces if the leader has measured it; otherwise null.</param>
    public static long WorkOf(DecodedBatch batch, IRecordView records, long? tracedWork)
    {
        var unmeasured = tracedWork is null
            ? batch.Expanded
            : batch.Commands.Where(static call => call.Command.Name != DataCommands.TraceName);

        // The longest value so far counts for all later commands, since a command may work on a value that an earlier one has made.
        var longest = 0L;
        var work = tracedWork ?? 0;
        foreach (var (command, arguments) in unmeasured)
        {
            longest = Math.Max(longest, OffsetOf(command, arguments));
            var keys = command.KeysAmong(arguments);
            for (var at = 1; at < arguments.Length; at++)
            {
                if (!keys.Contains(at))
                {
                    longest = Math.Max(longest, arguments[at].Length);
                    continue;
                }

                var key = RedisDatabase.KeyOf(batch.Head.Prefix, arguments[at]);
                longest = Math.Max(longest, BytesOf(key, records) ?? 0);
                if (command.Copies || command.Name == "linsert")
                {
                    work += WorkOfTraversing(key, records);
                }
            }

            // A command on a whole database may visit the maximum number of records. Any other may read and write the longest value.
            work += command.IsOfDatabase
                ? EntryLimits.Default.RangeRecords * Work.OfCommand
                : Work.OfRecords(2 * longest, arguments.Length);
        }

        return work;
    }

    // The work of reading all elements of a collection; 0 if the record is not in memory, or is no collection.
    private static long WorkOfTraversing(ReadOnlyMemory<byte> key, IRecordView records)
    {
        if (!records.Knows(key.Span) || !records.TryGet(key.Span, out var record) || Root.Read(record.Value) is not { } root)
        {
            return 0;
        }

        return (Math.Min(DataRun.MaxSteps, root.Count) * Work.OfStep) + (Math.Min(DataRun.MaxBytes, root.Bytes) / BytesPerWork);
    }

    // The length of a key's value; 0 if it has none, and null if the record must come from the disk.
    private static int? BytesOf(ReadOnlyMemory<byte> key, IRecordView records)
    {
        if (!records.Knows(key.Span))
        {
            return null;
        }

        return records.TryGet(key.Span, out var record) ? record.Value.Length : 0;
    }

    // The highest byte offset at which a command writes into a string. These commands can create a long value from short arguments.
    internal static long OffsetOf(DataCommand command, ReadOnlyMemory<byte>[] arguments) => command.Name switch
    {
        "setrange" => OffsetOf(arguments[2].Span, unitBits: 8),
        "setbit" => OffsetOf(arguments[2].Span, unitBits: 1),
        "bitfield" => OffsetOfBitfield(arguments),
        _ => 0,
    };

    // In BITFIELD key SET u8 100 ..., an offset follows each type such as u8 or i16. With a '#' it counts fields of up to 64 bits.
    private static long OffsetOfBitfield(ReadOnlyMemory<byte>[] arguments)
    {
        const int FirstOffsetAt = 4;
        var highest = 0L;
        for (var at = FirstOffsetAt; at < arguments.Length; at++)
        {
            if (arguments[at - 1].Span is [(byte)'i' or (byte)'u', ..])
            {
                var text = arguments[at].Span;
                var offset = text is [(byte)'#', .. var index] ? OffsetOf(index, unitBits: 64) : OffsetOf(text, unitBits: 1);
                highest = Math.Max(highest, offset);
            }
        }

        return highest;
    }

    // Converts an offset in units of so many bits to bytes, up to the length of the longest value. 0 if the text is no number.
    private static long OffsetOf(ReadOnlySpan<byte> text, int unitBits)
    {
        const int BitsPerByte = 8;
        if (!IntegerText.TryParse(text, out var offset))
        {
            return 0;
        }

        var maxOffset = (long)BitsPerByte * ReplicaOptions.LongestValueBytes / unitBits;
        return Math.Clamp(offset, 0, maxOffset) * unitBits / BitsPerByte;
    }
}
