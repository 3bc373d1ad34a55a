using System.Security.Cryptography;

namespace Flotilla.Contracts.Http;

/// <summary>What a watch without values sends instead of a value. Equal values have equal digests.</summary>
public static class ValueDigest
{
    /// <summary>The first 16 bytes of the value's SHA-256, as 32 lowercase hex digits.</summary>
    public static string Of(ReadOnlySpan<byte> value)
    {
        Span<byte> hash = stackalloc byte[SHA256.HashSizeInBytes];
        SHA256.HashData(value, hash);
        return Convert.ToHexStringLower(hash[..16]);
    }
}
