namespace Flotilla.Data;

/// <summary>The range of the keys that begin with the same bytes.</summary>
public static class Prefixes
{
    /// <summary>The first key after all keys with a prefix; null if there is none.</summary>
    public static byte[]? Behind(ReadOnlySpan<byte> prefix)
    {
        // Increment the last byte that is below 0xFF, and drop the bytes after it.
        var trimmed = prefix.TrimEnd(byte.MaxValue);
        return trimmed is [.. var leadingBytes, var lastByte] ? [.. leadingBytes, (byte)(lastByte + 1)] : null;
    }
}
