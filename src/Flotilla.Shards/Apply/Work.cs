using Flotilla.Redis;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Estimates the time for applying entries, without a clock. The unit is the time to apply one byte of a log of small writes. Work decides
/// only when a replica does something, so these numbers are not part of any format.
/// </summary>
internal static class Work
{
    /// <summary>The work of a command, in addition to its bytes in the log.</summary>
    public const int OfCommand = 16;

    /// <summary>A record that expires or is purged.</summary>
    public const int OfRemoval = 64;

    /// <summary>One pass of a recovery over the records (<see cref="State.DoubtfulRecords"/>).</summary>
    public const int OfRecoveryPass = 64 << 10;

    /// <summary>A step in a collection (<see cref="DataRun.Spend"/>).</summary>
    public const int OfStep = 4;

    private const int ManyArguments = 32;

    /// <summary>
    /// A Redis command that finds and writes so many bytes of values. Copying and searching a byte is quicker than applying one from
    /// the log. But a hash is searched for each field that the command names.
    /// </summary>
    public static long OfRecords(long bytes, int arguments) => bytes * Math.Min(arguments, ManyArguments) / ManyArguments;

    /// <summary>A change of a record's expiry. It finds and writes the value, as PEXPIRE does.</summary>
    public static long OfExpire(Data.IRecordView records, ReadOnlyMemory<byte> key) =>
        records.Fetch(key.Span) && records.TryGet(key.Span, out var record) ? OfRecords(2L * record.Value.Length, arguments: 3) : 0;
}
