namespace Flotilla.Data.Cache;

/// <summary>What a <see cref="RecordCursor"/> reads.</summary>
/// <param name="Has">Whether the record of a key is wanted. Any thread may call it.</param>
/// <param name="HasValues">If false, each value is replaced by its length; see <see cref="DecodeLength"/>.</param>
public sealed record RecordSelection(Func<ReadOnlySpan<byte>, bool> Has, bool HasValues)
{
    /// <summary>The length of the value that a selection without values has replaced.</summary>
    public static int DecodeLength(ReadOnlySpan<byte> value) => BitConverter.ToInt32(value);

    internal static byte[] EncodeLength(int length) => BitConverter.GetBytes(length);
}

/// <summary>A number of records, and the bytes of their keys and values.</summary>
public readonly record struct ScanTotals(int Count, long Bytes)
{
    /// <summary>The totals with further records.</summary>
    public ScanTotals Plus(int count, long bytes) => new(Count + count, Bytes + bytes);
}
