using System.Security.Cryptography;

namespace Flotilla.Contracts.Http;

/// <summary>Computes the digest that a watch without values reports in place of a value. Equal values have equal digests.</summary>
public static class ValueDigest
{
    /// <summary>Returns the first 16 bytes of the value's SHA-256, as 32 lowercase hexadecimal digits.</summary>
    public static string Of(ReadOnlySpan<byte> value)
    {
        Span<byte> hash = stackalloc byte[SHA256.HashSizeInBytes];
        SHA256.HashData(value, hash);
        return Convert.ToHexStringLower(hash[..16]);
    }
}
