using System.Buffers.Binary;

namespace Flotilla.Extensions.Caching;

/// <summary>
/// What a cached value with a sliding expiry begins with: <see cref="Mark"/>, then these three numbers of 8 bytes, little-endian. Other
/// values are stored as they are, unless they begin with the mark themselves.
/// </summary>
/// <param name="WindowMs">How long the entry lives after a read; 0 if it does not slide.</param>
/// <param name="EndsAtMs">The absolute expiry in milliseconds since 1970; <see cref="long.MaxValue"/> for none.</param>
/// <param name="WrittenAtMs">When the record was last written or extended.</param>
internal readonly record struct SlidingHeader(long WindowMs, long EndsAtMs, long WrittenAtMs)
{
    public const int Size = 28;

    /// <summary>No text begins with 0xFF. The last byte is the version of this format.</summary>
    public static ReadOnlySpan<byte> Mark => [0xFF, (byte)'F', (byte)'S', 1];

    /// <summary>The record's time to live: a quarter longer than the window, so that reads in the first quarter need no write.</summary>
    public long LifeMs => Math.Min(WindowMs == 0 ? long.MaxValue : WindowMs + (WindowMs / 4), EndsAtMs - WrittenAtMs);

    /// <summary>Reads the header of a record; null if it has none.</summary>
    public static SlidingHeader? Of(ReadOnlySpan<byte> stored) => stored.Length >= Size && stored.StartsWith(Mark)
        ? new SlidingHeader(
            BinaryPrimitives.ReadInt64LittleEndian(stored[4..]),
            BinaryPrimitives.ReadInt64LittleEndian(stored[12..]),
            BinaryPrimitives.ReadInt64LittleEndian(stored[20..]))
        : null;

    /// <summary>Whether a read must extend the record's time to live.</summary>
    public bool IsDue(long nowMs)
    {
        // The difference is negative if the writer's clock is ahead. If it is far ahead, the record is extended too.
        var hasQuarterPassed = WindowMs > 0 && Math.Abs(nowMs - WrittenAtMs) > WindowMs / 4;
        var canBeExtended = WrittenAtMs + LifeMs < EndsAtMs && nowMs < EndsAtMs;
        return hasQuarterPassed && canBeExtended;
    }

    /// <summary>This header, and the value behind it.</summary>
    public byte[] Before(ReadOnlySpan<byte> value)
    {
        var stored = new byte[Size + value.Length];
        Mark.CopyTo(stored);
        BinaryPrimitives.WriteInt64LittleEndian(stored.AsSpan(4), WindowMs);
        BinaryPrimitives.WriteInt64LittleEndian(stored.AsSpan(12), EndsAtMs);
        BinaryPrimitives.WriteInt64LittleEndian(stored.AsSpan(20), WrittenAtMs);
        value.CopyTo(stored.AsSpan(Size));
        return stored;
    }
}
