namespace Flotilla.Orleans;

/// <summary>Builds record keys from Orleans names.</summary>
internal static class Keys
{
    /// <summary>A name without slashes and braces, so that it can't be taken for two parts or for a hash tag.</summary>
    public static string Part(string name) => Uri.EscapeDataString(name);

    /// <summary>The type and the key of a grain. Both are bytes, which need not be text.</summary>
    public static string Of(GrainId grain) => $"{Part(grain.Type.Value.AsSpan())}/{Part(grain.Key.AsSpan())}";

    private static string Part(ReadOnlySpan<byte> bytes) => string.Concat(bytes.ToArray().Select(static b =>
        char.IsAsciiLetterOrDigit((char)b) || b is (byte)'-' or (byte)'.' or (byte)'_' ? $"{(char)b}" : $"%{b:X2}"));
}
