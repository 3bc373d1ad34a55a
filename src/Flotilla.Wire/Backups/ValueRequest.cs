using System.Buffers.Binary;

namespace Flotilla.Wire.Backups;

/// <summary>
/// The body with which an incremental backup requests values from a backup snapshot: <c>(keyLength:u16 key) …</c>. The response is
/// <c>(length:u32 value) …</c> in the same order. It has no checksum, since the backup command knows each record's fingerprint.
/// </summary>
public static class ValueRequest
{
    /// <summary>The longest body. Every key fits.</summary>
    public const int MaxBytes = 128 << 10;

    /// <summary>The keys of a body; null if it is malformed.</summary>
    public static List<ReadOnlyMemory<byte>>? Parse(ReadOnlyMemory<byte> body)
    {
        var keys = new List<ReadOnlyMemory<byte>>();
        while (!body.IsEmpty)
        {
            if (body.Length < sizeof(ushort))
            {
                return null;
            }

            var length = BinaryPrimitives.ReadUInt16LittleEndian(body.Span);
            if (length == 0 || sizeof(ushort) + length > body.Length)
            {
                return null;
            }

            keys.Add(body.Slice(sizeof(ushort), length));
            body = body[(sizeof(ushort) + length)..];
        }

        return keys;
    }
}
