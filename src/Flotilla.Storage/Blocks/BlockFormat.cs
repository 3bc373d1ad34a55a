using System.Buffers.Binary;
using Flotilla.Machines.Disk;
using Flotilla.Topology;
using Flotilla.Wire.Log;

namespace Flotilla.Storage.Blocks;

/// <summary>
/// The format of a snapshot or checkpoint file after its header: a series of blocks, and a footer. The checksums are chained: each is
/// seeded with the previous checksum, and the first with the checksum of the header, which covers a random file id. So every byte is
/// covered, and a block is valid only at its own position in its own file.
/// </summary>
/// <remarks><code>
/// block    length:4 (1 byte to 4 MiB; best about 256 KiB)   checksum:4 over length and payload   payload
/// footer   0:4   checksum of the last block:4   number of blocks:8   length of the file:8   0:4   checksum:4 over the footer
/// </code>Numbers are little-endian. Nothing is padded.</remarks>
internal static class BlockFormat
{
    /// <summary>The length and checksum before each block.</summary>
    internal const int BlockHeadBytes = 8;

    internal const int FooterBytes = 32;

    /// <summary>The largest block. A reader holds one block in memory.</summary>
    internal const int MaxBlockBytes = 4 << 20;

    private const int ChecksumBytes = sizeof(uint);

    // The offsets of the footer's fields.
    private const int LastChecksumOffset = 4;
    private const int BlockCountOffset = 8;
    private const int FileBytesOffset = 16;

    /// <summary>Writes the length and checksum of a block, and returns the checksum.</summary>
    public static uint WriteBlockHead(Span<byte> to, ReadOnlySpan<byte> block, uint previous)
    {
        BinaryPrimitives.WriteInt32LittleEndian(to, block.Length);
        var checksum = BlockChecksum(to, block, previous);
        BinaryPrimitives.WriteUInt32LittleEndian(to[4..], checksum);
        return checksum;
    }

    /// <summary>The checksum of a block whose length is in the first four bytes of <paramref name="head"/>.</summary>
    public static uint BlockChecksum(ReadOnlySpan<byte> head, ReadOnlySpan<byte> block, uint previous) =>
        Crc32C.Compute(Crc32C.Compute(previous, head[..4]), block);

    /// <summary>Writes the footer. It starts with length 0, which no block has.</summary>
    public static void WriteFooter(Span<byte> to, ulong blocks, long totalBytes, uint previous)
    {
        to = to[..FooterBytes];
        to.Clear();
        BinaryPrimitives.WriteUInt32LittleEndian(to[LastChecksumOffset..], previous);
        BinaryPrimitives.WriteUInt64LittleEndian(to[BlockCountOffset..], blocks);
        BinaryPrimitives.WriteUInt64LittleEndian(to[FileBytesOffset..], (ulong)totalBytes);
        _ = WriteChecksum(to, previous);
    }

    /// <summary>
    /// Reads and checks a footer of a file of <paramref name="totalBytes"/>. <paramref name="previous"/> receives the checksum
    /// of the last block, with which the footer's own checksum is seeded.
    /// </summary>
    public static bool TryReadFooter(ReadOnlySpan<byte> from, long totalBytes, out ulong blocks, out uint previous)
    {
        blocks = 0;
        previous = 0;
        if (from.Length < FooterBytes)
        {
            return false;
        }

        from = from[..FooterBytes];
        previous = BinaryPrimitives.ReadUInt32LittleEndian(from[LastChecksumOffset..]);
        blocks = BinaryPrimitives.ReadUInt64LittleEndian(from[BlockCountOffset..]);
        var startsWithZeroLength = BinaryPrimitives.ReadUInt32LittleEndian(from) == 0;
        var namesFileLength = BinaryPrimitives.ReadUInt64LittleEndian(from[FileBytesOffset..]) == (ulong)totalBytes;
        return startsWithZeroLength && namesFileLength && Verify(from, previous, out _);
    }

    /// <summary>Whether a file ends with a valid footer. The content before it is verified when it is read.</summary>
    /// <param name="file">The file.</param>
    /// <param name="headerBytes">The length of its header.</param>
    /// <param name="at">The offset at which the footer should be.</param>
    public static bool HasFooter(IDiskFile file, int headerBytes, out long at)
    {
        Span<byte> footer = stackalloc byte[FooterBytes];
        var bytes = file.Length;
        at = Math.Max(0, bytes - FooterBytes);
        return at >= headerBytes && file.Read(at, footer) == footer.Length && TryReadFooter(footer, bytes, out _, out _);
    }

    /// <summary>Writes the checksum of all other bytes into the last four bytes, and returns it.</summary>
    public static uint WriteChecksum(Span<byte> bytes, uint seed)
    {
        var checksum = Crc32C.Compute(seed, bytes[..^ChecksumBytes]);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes[^ChecksumBytes..], checksum);
        return checksum;
    }

    /// <summary>Whether the last four bytes are the checksum of all other bytes.</summary>
    public static bool Verify(ReadOnlySpan<byte> bytes, uint seed, out uint checksum)
    {
        checksum = Crc32C.Compute(seed, bytes[..^ChecksumBytes]);
        return checksum == BinaryPrimitives.ReadUInt32LittleEndian(bytes[^ChecksumBytes..]);
    }
}
