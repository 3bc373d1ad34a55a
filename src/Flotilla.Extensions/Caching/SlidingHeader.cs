using System.Buffers.Binary;

namespace Flotilla.Extensions.Caching;

/// <summary>
/// What a cached value with a sliding expiry begins with: <see cref="Mark"/>, these two numbers, and a zero, each of 8 bytes and
/// little-endian. Other values are stored as they are, unless they begin with the mark themselves.
/// <para>Release 1.10.0 takes the third number for the time of the last write, and skips the extension if that is recent. The zero makes it
/// extend the entry, which has no time to spare, at the next read.</para>
/// </summary>
/// <param name="WindowMs">How long the entry lives after a read; 0 if it does not slide.</param>
/// <param name="EndsAtMs">The absolute expiry in milliseconds since 1970; <see cref="long.MaxValue"/> for none.</param>
internal readonly record struct SlidingHeader(long WindowMs, long EndsAtMs)
{
    public const int Size = 28;

    /// <summary>No text begins with 0xFF. The last byte is the version of this format.</summary>
    public static ReadOnlySpan<byte> Mark => [0xFF, (byte)'F', (byte)'S', 1];

    /// <summary>How long an extension also counts for later reads, so that a busy entry is not written for each of them.</summary>
    public TimeSpan Precision => TimeSpan.FromMilliseconds(Math.Min(WindowMs / 100, 1000));

    /// <summary>Reads the header of a record; null if it has none.</summary>
    public static SlidingHeader? Of(ReadOnlySpan<byte> stored) => stored.Length >= Size && stored.StartsWith(Mark)
        ? new SlidingHeader(BinaryPrimitives.ReadInt64LittleEndian(stored[4..]), BinaryPrimitives.ReadInt64LittleEndian(stored[12..]))
        : null;

    /// <summary>The time to live of the record, if it is written or read now.</summary>
    public long LifeMs(long nowMs) => Math.Min(WindowMs == 0 ? long.MaxValue : WindowMs, EndsAtMs - nowMs);

    /// <summary>This header, and the value behind it.</summary>
    public byte[] Before(ReadOnlySpan<byte> value)
    {
        var stored = new byte[Size + value.Length];
        Mark.CopyTo(stored);
        BinaryPrimitives.WriteInt64LittleEndian(stored.AsSpan(4), WindowMs);
        BinaryPrimitives.WriteInt64LittleEndian(stored.AsSpan(12), EndsAtMs);
        value.CopyTo(stored.AsSpan(Size));
        return stored;
    }
}
