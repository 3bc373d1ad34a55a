using System.Buffers.Binary;
using Flotilla.Raft;
using Flotilla.Storage.Blocks;

namespace Flotilla.Storage.Snapshots;

/// <summary>The header of a snapshot file. <see cref="BlockFormat"/> describes the rest.</summary>
/// <remarks><code>
/// at   bytes  (little-endian)
///  0   8      "FLTSNP\r\n"
///  8   4      format version, 1
/// 16   8      group
/// 24   8      index of the last entry that the snapshot includes
/// 32   8      term of that entry
/// 40   8      id: 64 random bits for each file, so that two snapshots of one entry differ
/// 60   4      CRC32C of bytes 0 to 59; it seeds the checksum of the first block
/// </code>All other bytes are 0. The name of the file is GROUP-INDEX-TERM-ID.snap (16 hexadecimal, 20 and 20 decimal, and 16
/// hexadecimal digits). It must match the header.</remarks>
internal static class SnapshotFormat
{
    internal const uint Version = 1;

    internal const int HeaderBytes = 64;

    private static ReadOnlySpan<byte> Magic => "FLTSNP\r\n"u8;

    /// <summary>Whether the bytes start like a snapshot of any version. Returns the version.</summary>
    public static bool TryReadVersion(ReadOnlySpan<byte> from, out uint version)
    {
        var hasMagicAndVersion = from.Length >= Magic.Length + sizeof(uint) && from.StartsWith(Magic);
        version = hasMagicAndVersion ? BinaryPrimitives.ReadUInt32LittleEndian(from[Magic.Length..]) : 0;
        return hasMagicAndVersion;
    }

    /// <summary>
    /// Whether the header matches its checksum. If it does, an unknown version comes from another release, and not from corruption.
    /// </summary>
    public static bool HasSoundHeader(ReadOnlySpan<byte> header) =>
        header.Length >= HeaderBytes && BlockFormat.Verify(header[..HeaderBytes], 0, out _);

    /// <summary>Reads a header of <see cref="Version"/>. <paramref name="bytes"/> is the length of the file.</summary>
    public static bool TryReadHeader(ReadOnlySpan<byte> from, long bytes, out SnapshotInfo info, out uint checksum)
    {
        info = new SnapshotInfo(default, default, default, 0, bytes);
        checksum = 0;
        var isOfKnownVersion = from.Length >= HeaderBytes && TryReadVersion(from, out var version) && version == Version;
        if (!isOfKnownVersion || !BlockFormat.Verify(from[..HeaderBytes], seed: 0, out checksum))
        {
            return false;
        }

        info = new SnapshotInfo(
            new GroupId(BinaryPrimitives.ReadUInt64LittleEndian(from[16..])),
            new LogIndex(BinaryPrimitives.ReadUInt64LittleEndian(from[24..])),
            new Term(BinaryPrimitives.ReadUInt64LittleEndian(from[32..])),
            BinaryPrimitives.ReadUInt64LittleEndian(from[40..]),
            bytes);
        return true;
    }
}
