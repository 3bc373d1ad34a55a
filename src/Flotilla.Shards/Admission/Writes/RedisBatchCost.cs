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
/// estimates before it proposes the batch, to throttle expensive batches and to refuse those that would be truncated.
/// </summary>
internal static class RedisBatchCost
{
    private const int LengthBytes = 4;
    private const int HashHeadBytes = 24;
    private const int IntegerBytes = 20;
    private const int FractionBytes = 400;
    private const int BytesPerWork = 2; // So many bytes of a collection that is read and written again make one unit of work.

    /// <summary>Whether a command of a batch may copy a whole collection.</summary>
    public static bool Copies(DecodedBatch batch) => batch.Expanded.Any(static call => call.Command.Copies);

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

    /// <summary>
    /// Whether a batch may be truncated by <see cref="EntryLimits.BatchBytes"/>, if its log is below
    /// <see cref="FormatLevel.WholeTransactions"/>. There every write counts with its whole value. There are no false negatives.
    /// </summary>
    /// <param name="batch">The batch.</param>
    /// <param name="records">The records.</param>
    /// <param name="unknownBytes">The longest value that a record may get before the batch runs; 0 if none will change.</param>
    public static bool MayBeCut(DecodedBatch batch, IRecordView records, int unknownBytes)
    {
        // This adds up the most bytes that the commands can write. `sizes` has the longest value that each key may have so far. The last
        // command is skipped, because the limit is checked before each command, and so can only stop later ones.
        var sizes = new SortedDictionary<ReadOnlyMemory<byte>, long>(BytewiseOrder.Instance);
        var written = 0L;
        var writes = batch.Commands.SkipLast(1).Where(static call => call.Command is { IsWrite: true, Level: FormatLevel.RedisCommands });
        foreach (var (command, arguments) in writes)
        {
            // The bytes that the command writes, and the longest value that it can leave behind.
            long added = NumberBytesOf(command);
            var longest = added;
            var keys = command.KeysAmong(arguments);
            for (var at = 1; at < arguments.Length; at++)
            {
                var bytes = keys.Contains(at) ? 0 : LengthBytes + arguments[at].Length;
                added += bytes;
                longest = Math.Max(longest, bytes);
            }

            if (!command.Flags.HasFlag(DataFlags.Overwrites))
            {
                // The command changes an existing value, which is then written again as a whole.
                var longestExisting = command.KeysOf(arguments).Max(SizeOf);
                var longestCreated = Math.Max(HashHeadBytes, OffsetOf(command, arguments));
                added += Math.Max(longestExisting, longestCreated);
                longest = added;
            }

            written += added;
            foreach (var key in command.KeysOf(arguments))
            {
                sizes[key] = Math.Max(SizeOf(key), longest);
            }
        }

        return written > EntryLimits.Unnamed.BatchBytes;

        // A record that is not in memory counts with the longest possible value.
        long SizeOf(ReadOnlyMemory<byte> key) =>
            sizes.TryGetValue(key, out var size) ? size : Math.Max(unknownBytes, BytesOf(key, records) ?? ReplicaOptions.LongestValueBytes);
    }

    // The longest text of the number that an increment writes; 0 for other commands.
    private static int NumberBytesOf(DataCommand command)
    {
        if (command.Name.EndsWith("float", StringComparison.Ordinal))
        {
            return FractionBytes;
        }

        var isIncrement = command.Name.Contains("incr", StringComparison.Ordinal)
            || command.Name.StartsWith("decr", StringComparison.Ordinal);
        return isIncrement ? IntegerBytes : 0;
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
