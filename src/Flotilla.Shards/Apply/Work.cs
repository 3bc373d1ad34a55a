using Flotilla.Redis;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Estimates the CPU time that applying log entries takes, without reading a clock. A replica uses the estimate to pause a long entry, so
/// that other requests get their turn.
/// <para>One unit of work is the time to apply one byte of a log of small writes. Work decides only when a replica does something, and
/// never a result. So these numbers are not part of any format, and may change between releases.</para>
/// </summary>
internal static class Work
{
    /// <summary>The work of a command, in addition to its bytes in the log.</summary>
    public const int OfCommand = 16;

    /// <summary>The work of removing a record that has expired, or whose slot has moved to another shard.</summary>
    public const int OfRemoval = 64;

    /// <summary>One pass of a recovery over the records (<see cref="State.DoubtfulRecords"/>).</summary>
    public const int OfRecoveryPass = 64 << 10;

    /// <summary>The work of one step through the elements of a collection (<see cref="DataRun.Spend"/>).</summary>
    public const int OfStep = 4;

    private const int ManyArguments = 32;

    /// <summary>
    /// The work of a Redis command that reads and writes so many bytes of values. Copying or searching a byte is quicker than applying a
    /// byte of the log. But a hash is searched once for each field that the command names, so the work grows with the number of arguments,
    /// up to one unit per byte.
    /// </summary>
    public static long OfRecords(long bytes, int arguments) => bytes * Math.Min(arguments, ManyArguments) / ManyArguments;

    /// <summary>A change of a record's expiry. It finds and writes the value, as PEXPIRE does.</summary>
    public static long OfExpire(Data.IRecordView records, ReadOnlyMemory<byte> key) =>
        records.Fetch(key.Span) && records.TryGet(key.Span, out var record) ? OfRecords(2L * record.Value.Length, arguments: 3) : 0;
}
