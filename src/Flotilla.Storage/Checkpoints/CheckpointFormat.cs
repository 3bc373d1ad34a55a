using System.Buffers.Binary;
using Flotilla.Raft;
using Flotilla.Storage.Blocks;

namespace Flotilla.Storage.Checkpoints;

/// <summary>The header of a checkpoint file. Blocks and a footer follow it, as in snapshot files (<see cref="BlockFormat"/>).</summary>
/// <remarks>
/// <code>
///  at  bytes  version 1, 64 bytes, little-endian
///   0      8  46 4C 54 52 45 47 0D 0A ("FLTREG", CR, LF)
///   8      4  format version, 1
///  12      4  0
///  16      8  group
///  24      8  number of the last register record that the file includes, at least 1
///  32      8  random id of this file
///  40     20  0
///  60      4  CRC32C of bytes 0 to 59; it seeds the checksum of the first block
/// </code>
/// <c>RegisterCheckpointFormat</c> describes the content of the blocks.
/// </remarks>
internal static class CheckpointFormat
{
    internal const uint Version = 1;

    internal const int HeaderBytes = 64;

    private static ReadOnlySpan<byte> Magic => "FLTREG\r\n"u8;

    /// <summary>Writes the header and returns its checksum, which the checksum of the first block continues.</summary>
    public static uint WriteHeader(Span<byte> to, CheckpointInfo info)
    {
        to = to[..HeaderBytes];
        to.Clear();
        Magic.CopyTo(to);
        BinaryPrimitives.WriteUInt32LittleEndian(to[8..], Version);
        BinaryPrimitives.WriteUInt64LittleEndian(to[16..], info.Group.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(to[24..], info.Through);
        BinaryPrimitives.WriteUInt64LittleEndian(to[32..], info.Id);
        return BlockFormat.WriteChecksum(to, 0);
    }

    /// <summary>
    /// Reads a header and verifies its checksum. If the version is not <see cref="Version"/>, the other results have no meaning.
    /// </summary>
    public static bool TryReadHeader(ReadOnlySpan<byte> from, long bytes, out uint version, out CheckpointInfo info, out uint checksum)
    {
        version = 0;
        info = new CheckpointInfo(default, 0, 0, bytes);
        checksum = 0;
        if (from.Length < HeaderBytes
            || !from[..8].SequenceEqual(Magic)
            || !BlockFormat.Verify(from[..HeaderBytes], 0, out checksum))
        {
            return false;
        }

        version = BinaryPrimitives.ReadUInt32LittleEndian(from[8..]);
        info = new CheckpointInfo(
            new GroupId(BinaryPrimitives.ReadUInt64LittleEndian(from[16..])),
            BinaryPrimitives.ReadUInt64LittleEndian(from[24..]),
            BinaryPrimitives.ReadUInt64LittleEndian(from[32..]),
            bytes);

        // The caller reports an unknown version. In the known version, a checkpoint includes at least one record.
        return version != Version || info.Through > 0;
    }
}
