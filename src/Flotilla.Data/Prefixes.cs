namespace Flotilla.Data;

/// <summary>The range of the keys that begin with the same bytes.</summary>
public static class Prefixes
{
    /// <summary>The first key after all keys with a prefix; null if there is none.</summary>
    public static byte[]? Behind(ReadOnlySpan<byte> prefix) =>
        prefix.TrimEnd(byte.MaxValue) is [.. var stem, var last] ? [.. stem, (byte)(last + 1)] : null;
}
