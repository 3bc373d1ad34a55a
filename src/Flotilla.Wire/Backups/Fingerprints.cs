using System.Buffers.Binary;
using System.Security.Cryptography;

namespace Flotilla.Wire.Backups;

/// <summary>
/// Computes the fingerprints by which an incremental backup detects that a record has changed: 64 bits of a salted SHA-256. Clients
/// don't know the salt, so they can't choose two values that collide. The backup cannot compare record versions instead, because
/// versions may repeat after a recovery. Not thread-safe.
/// </summary>
public sealed class Fingerprints(ulong salt) : IDisposable
{
    private const int KeyAt = sizeof(ulong) + sizeof(ushort);

    private readonly IncrementalHash _hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
    private readonly byte[] _head = new byte[KeyAt + ushort.MaxValue + sizeof(long)];

    /// <summary>The fingerprint of <c>salt:u64 keyLength:u16 key expiresAt:i64 value</c>.</summary>
    public ulong Of(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs)
    {
        var head = _head.AsSpan(0, KeyAt + key.Length + sizeof(long));
        BinaryPrimitives.WriteUInt64LittleEndian(head, salt);
        BinaryPrimitives.WriteUInt16LittleEndian(head[sizeof(ulong)..], (ushort)key.Length);
        key.CopyTo(head[KeyAt..]);
        BinaryPrimitives.WriteInt64LittleEndian(head[^sizeof(long)..], expiresAtMs);
        _hash.AppendData(head);
        _hash.AppendData(value);
        _hash.GetHashAndReset(_head); // The buffer is free again, so it receives the hash.
        return BinaryPrimitives.ReadUInt64LittleEndian(_head);
    }

    /// <inheritdoc/>
    public void Dispose() => _hash.Dispose();
}
