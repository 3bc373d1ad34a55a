using System.Buffers.Binary;
using System.Security.Cryptography;
using Flotilla.Backup.Restoring;

namespace Flotilla.Backup.Reading;

/// <summary>
/// A digest of keys and values that does not depend on their order. Two backups with the same records have the same digest, however they
/// are sharded. It is the sum, modulo 2^128, of the first half of each record's SHA-256, so it detects differences, but not tampering. For
/// a collection it covers only the type and length, because equal collections may have different pages.
/// </summary>
internal sealed class ContentDigest : IDisposable
{
    private readonly IncrementalHash _hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);

    /// <summary>The hash of one record. The digest is the sum of these hashes.</summary>
    public UInt128 Of(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        Span<byte> buffer = stackalloc byte[SHA256.HashSizeInBytes];
        BinaryPrimitives.WriteInt32LittleEndian(buffer, key.Length);
        _hash.AppendData(buffer[..sizeof(int)]);
        _hash.AppendData(key);
        if (CollectionRestorer.RootOf(value) is { } collection)
        {
            _hash.AppendData([(byte)collection.Type, .. BitConverter.GetBytes(collection.Length)]);
        }
        else
        {
            _hash.AppendData(value);
        }

        _hash.GetHashAndReset(buffer);
        return BinaryPrimitives.ReadUInt128LittleEndian(buffer);
    }

    /// <summary>Formats a digest as 32 hexadecimal digits.</summary>
    public static string Show(UInt128 sum) => sum.ToString("x32");

    /// <inheritdoc/>
    public void Dispose() => _hash.Dispose();
}
