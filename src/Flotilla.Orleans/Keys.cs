namespace Flotilla.Orleans;

/// <summary>Builds record keys from Orleans names.</summary>
internal static class Keys
{
    /// <summary>Escapes a name as one segment of a key. A slash would split the segment, and braces would form a hash tag.</summary>
    public static string Part(string name) => Uri.EscapeDataString(name);

    /// <summary>The type and the key of a grain. Both are bytes, which need not be text.</summary>
    public static string Of(GrainId grain) => $"{Part(grain.Type.Value.AsSpan())}/{Part(grain.Key.AsSpan())}";

    private static string Part(ReadOnlySpan<byte> bytes) => string.Concat(bytes.ToArray().Select(PercentEncode));

    private static string PercentEncode(byte value)
    {
        var character = (char)value;
        var isSafe = char.IsAsciiLetterOrDigit(character) || character is '-' or '.' or '_';
        return isSafe ? $"{character}" : $"%{value:X2}";
    }
}
