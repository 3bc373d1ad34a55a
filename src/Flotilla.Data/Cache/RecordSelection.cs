namespace Flotilla.Data.Cache;

/// <summary>What a <see cref="RecordCursor"/> reads.</summary>
/// <param name="Has">Whether the record of a key is wanted. Any thread may call it.</param>
/// <param name="HasValues">If false, each value is replaced by a summary: its length, and its first bytes.</param>
public sealed record RecordSelection(Func<ReadOnlySpan<byte>, bool> Has, bool HasValues)
{
    /// <summary>The first bytes of a value, which tell its type.</summary>
    public const int TypeBytes = 17;

    /// <summary>The number of leading bytes of a value that its summary contains.</summary>
    public int HeadBytes { get; init; } = TypeBytes;

    /// <summary>The exclusive upper bound of the selected keys; null for none. The disk is not read beyond it.</summary>
    public byte[]? End { get; init; }

    /// <summary>
    /// The most records that are wanted; null for no limit. With a limit, a read returns no more, and there is no read-ahead.
    /// </summary>
    public int? MaxRecords { get; init; }

    /// <summary>The length of the value that a summary stands for.</summary>
    public static int LengthOf(ReadOnlySpan<byte> summary) => BitConverter.ToInt32(summary);

    /// <summary>The first bytes of the value that a summary stands for.</summary>
    public static ReadOnlySpan<byte> HeadOf(ReadOnlySpan<byte> summary) => summary[sizeof(int)..];

    internal byte[] Summarize(ReadOnlySpan<byte> value)
    {
        var head = value[..Math.Min(value.Length, HeadBytes)];
        var summary = new byte[sizeof(int) + head.Length];
        _ = BitConverter.TryWriteBytes(summary, value.Length);
        head.CopyTo(summary.AsSpan(sizeof(int)));
        return summary;
    }
}

/// <summary>A number of records, and the bytes of their keys and values.</summary>
public readonly record struct ScanTotals(int Count, long Bytes)
{
    /// <summary>The totals with further records.</summary>
    public ScanTotals Plus(int count, long bytes) => new(Count + count, Bytes + bytes);
}
