using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Redis.Collections;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Shards.Admission.Writes;

/// <summary>What a batch will cost, as far as a leader can tell from its records before it proposes the batch.</summary>
internal static class RedisBatchCost
{
    private const int LengthBytes = 4;
    private const int HashHeadBytes = 24;
    private const int IntegerBytes = 20;
    private const int FractionBytes = 400;
    private const int BytesPerWork = 2; // of a collection that is read and written again

    /// <summary>Whether a command of a batch may copy a whole collection.</summary>
    public static bool Copies(DecodedBatch batch) => batch.Expanded.Any(static one => one.Command.Copies);

    /// <summary>Estimates the <see cref="Work"/> of a batch, in addition to its bytes in the log.</summary>
    public static long WorkOf(DecodedBatch batch, IRecordView records)
    {
        // A command may work on a value that an earlier one has made.
        var (work, longest) = (0L, 0L);
        foreach (var (command, arguments) in batch.Expanded)
        {
            longest = Math.Max(longest, OffsetOf(command, arguments));
            for (var (keys, at) = (command.KeysAmong(arguments), 1); at < arguments.Length; at++)
            {
                var bytes = keys.Contains(at)
                    ? BytesOf(RedisDatabase.KeyOf(batch.Head.Prefix, arguments[at]), records)
                    : arguments[at].Length;
                longest = Math.Max(longest, bytes ?? 0);
                if (keys.Contains(at) && (command.Copies || command.Name == "linsert"))
                {
                    work += WorkOfPassing(RedisDatabase.KeyOf(batch.Head.Prefix, arguments[at]), records);
                }
            }

            work += command.IsOfDatabase ? EntryLimits.Default.RangeRecords * Work.OfCommand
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
        var sizes = new SortedDictionary<ReadOnlyMemory<byte>, long>(BytewiseOrder.Instance);
        var written = 0L;
        foreach (var (command, arguments) in batch.Commands.SkipLast(1)
            .Where(static one => one.Command is { IsWrite: true, Level: FormatLevel.RedisCommands }))
        {
            var number = command.Name.EndsWith("float", StringComparison.Ordinal) ? FractionBytes
                : command.Name.Contains("incr", StringComparison.Ordinal) || command.Name.StartsWith("decr", StringComparison.Ordinal)
                    ? IntegerBytes : 0;
            var (added, longest) = ((long)number, (long)number);
            for (var (keys, at) = (command.KeysAmong(arguments), 1); at < arguments.Length; at++)
            {
                var bytes = keys.Contains(at) ? 0 : LengthBytes + arguments[at].Length;
                (added, longest) = (added + bytes, Math.Max(longest, bytes));
            }

            if (!command.Flags.HasFlag(DataFlags.Overwrites))
            {
                var before = Math.Max(command.KeysOf(arguments).Max(SizeOf), Math.Max(HashHeadBytes, OffsetOf(command, arguments)));
                longest = added += before;
            }

            written += added;
            foreach (var key in command.KeysOf(arguments))
            {
                sizes[key] = Math.Max(SizeOf(key), longest);
            }
        }

        return written > EntryLimits.Unnamed.BatchBytes;

        long SizeOf(ReadOnlyMemory<byte> key) =>
            sizes.TryGetValue(key, out var size) ? size : Math.Max(unknownBytes, BytesOf(key, records) ?? ReplicaOptions.LongestValueBytes);
    }

    private static long WorkOfPassing(ReadOnlyMemory<byte> key, IRecordView records)
    {
        if (!records.Knows(key.Span) || !records.TryGet(key.Span, out var record) || Root.Read(record.Value) is not { } root)
        {
            return 0;
        }

        return (Math.Min(DataRun.MaxSteps, root.Count) * Work.OfStep) + (Math.Min(DataRun.MaxBytes, root.Bytes) / BytesPerWork);
    }

    // Null if the record must come from the disk.
    private static int? BytesOf(ReadOnlyMemory<byte> key, IRecordView records) =>
        !records.Knows(key.Span) ? null : records.TryGet(key.Span, out var record) ? record.Value.Length : 0;

    // These commands can create a long value from short arguments. In a BITFIELD an offset follows each type.
    internal static long OffsetOf(DataCommand command, ReadOnlyMemory<byte>[] arguments) => command.Name switch
    {
        "setrange" => OffsetOf(arguments[2].Span, unitBits: 8),
        "setbit" => OffsetOf(arguments[2].Span, unitBits: 1),
        "bitfield" => arguments.Index().Max(one => one.Index < 4 || arguments[one.Index - 1].Span is not [(byte)'i' or (byte)'u', ..] ? 0
            : one.Item.Span is [(byte)'#', .. var index] ? OffsetOf(index, unitBits: 64) : OffsetOf(one.Item.Span, unitBits: 1)),
        _ => 0,
    };

    private static long OffsetOf(ReadOnlySpan<byte> text, int unitBits) => IntegerText.TryParse(text, out var offset)
        ? Math.Clamp(offset, 0, 8L * ReplicaOptions.LongestValueBytes / unitBits) * unitBits / 8
        : 0;
}
