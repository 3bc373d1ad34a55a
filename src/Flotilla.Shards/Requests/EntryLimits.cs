using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Shards.Requests;

/// <summary>
/// Bounds the time and memory for applying one entry. A leader writes its limits into the entry, so replicas agree whatever
/// their own settings are.
/// </summary>
/// <remarks>Error messages quote the default limits, because only tests change them.</remarks>
public sealed record EntryLimits
{
    /// <summary>The limits for an entry that specifies none. They are part of the format, and never change.</summary>
    public static EntryLimits Unnamed { get; } = new()
    {
        CommandSteps = DataRun.MaxSteps,
        CommandBytes = DataRun.MaxBytes,
        BatchSteps = 4 * DataRun.MaxSteps,
        BatchBytes = 16 << 20,
        ReplyBytes = RedisBatch.MaxReplyBytes,
        RangeRecords = 10_000,
        RangeBytes = 8 << 20,
        NamedBytes = long.MaxValue,
        BudgetBytes = long.MaxValue,
        PartBytes = long.MaxValue,
    };

    /// <summary>The limits of a leader whose members have much memory.</summary>
    public static EntryLimits Default { get; } = Unnamed with
    {
        BatchSteps = 16 * DataRun.MaxSteps,
        BatchBytes = 64 << 20,
        BudgetBytes = 16 << 20,
    };

    /// <summary>The maximum steps of one Redis command, which blocks the event loop. An element costs one step, a search eight.</summary>
    public required int CommandSteps { get; init; }

    /// <summary>The most bytes of pages that one Redis command reads, and of elements that it writes.</summary>
    public required int CommandBytes { get; init; }

    /// <summary>The most steps that a Redis transaction may have taken when it begins another command.</summary>
    public required int BatchSteps { get; init; }

    /// <summary>The most bytes of values that a script writes, or a Redis transaction before its last command.</summary>
    public required int BatchBytes { get; init; }

    /// <summary>The most bytes of all replies of a Redis batch, up to <see cref="RedisBatch.MaxReplyBytes"/>.</summary>
    public required int ReplyBytes { get; init; }

    /// <summary>The most stored records of a database that a command lists. They must be in memory together.</summary>
    public required int RangeRecords { get; init; }

    /// <summary>The most bytes of the stored records of a database that a command lists.</summary>
    public required int RangeBytes { get; init; }

    /// <summary>The most bytes of the stored records that one batch names. They must be in memory together.</summary>
    public required long NamedBytes { get; init; }

    /// <summary>Once an entry's changes and replies reach this many bytes, it starts no further batch (<c>EntryBudget</c>).</summary>
    public required long BudgetBytes { get; init; }

    /// <summary>
    /// The most bytes by which a transaction's prepared changes at one shard may exceed its commands. They wait in memory for the decision.
    /// </summary>
    public required long PartBytes { get; init; }

    /// <summary><see cref="BatchBytes"/> in MiB, as error messages report it.</summary>
    internal int BatchMebibytes => Math.Max(BatchBytes, Unnamed.BatchBytes) >> 20;

    /// <summary>Once a shard holds this many bytes of prepared changes, it prepares no more transactions.</summary>
    internal long AllPartsBytes => Math.Clamp(PartBytes, 1, 8 << 20);

    /// <summary>Whether limits matter for a command. Other commands name one record, and write no more than one value.</summary>
    internal static bool ApplyTo(in Command command) =>
        command.Kind is CommandKind.RedisBatch or CommandKind.Transact or CommandKind.Atomic;

    /// <summary>Reads what <see cref="Encode"/> wrote.</summary>
    internal static EntryLimits Read(ref EncodedReader<MalformedPayloadException> reader) => new()
    {
        CommandSteps = reader.Int32(1, int.MaxValue),
        CommandBytes = reader.Int32(1, int.MaxValue),
        BatchSteps = reader.Int32(1, int.MaxValue),
        BatchBytes = reader.Int32(1, int.MaxValue),
        ReplyBytes = reader.Int32(1, RedisBatch.MaxReplyBytes),
        RangeRecords = reader.Int32(1, int.MaxValue),
        RangeBytes = reader.Int32(1, int.MaxValue),
        NamedBytes = (long)reader.Varint(long.MaxValue),
        BudgetBytes = (long)reader.Varint(long.MaxValue),
        PartBytes = (long)reader.Varint(long.MaxValue),
    };

    /// <summary>Lowers the limits to what the smallest member can apply.</summary>
    /// <param name="maxBatchBytes">
    /// The most bytes of named records that the leader admits. An entry allows twice as many, since they may grow before it is applied.
    /// </param>
    /// <param name="replicas">How many replicas share a node's memory.</param>
    internal EntryLimits For(long maxBatchBytes, int replicas) => this with
    {
        BatchBytes = (int)Math.Min(BatchBytes, Math.Max(Unnamed.BatchBytes, maxBatchBytes / 4)),
        NamedBytes = 2 * Math.Min(maxBatchBytes, long.MaxValue / 2), // The minimum prevents an overflow.
        BudgetBytes = Math.Min(BudgetBytes, maxBatchBytes / 4),
        PartBytes = Math.Min(PartBytes, maxBatchBytes / replicas),
    };

    /// <summary>All limits as varints, in the order of their declaration.</summary>
    internal ReadOnlyMemory<byte> Encode()
    {
        ReadOnlySpan<long> limits =
            [CommandSteps, CommandBytes, BatchSteps, BatchBytes, ReplyBytes, RangeRecords, RangeBytes, NamedBytes, BudgetBytes, PartBytes];
        var writer = new EncodedWriter(64);
        foreach (var limit in limits)
        {
            writer.Varint((ulong)limit);
        }

        return writer.Written;
    }
}
