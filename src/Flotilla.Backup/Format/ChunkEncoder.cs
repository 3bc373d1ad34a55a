using System.Buffers.Binary;
using System.Diagnostics;
using System.IO.Compression;

namespace Flotilla.Backup.Format;

/// <summary>
/// Encodes the chunks of a section in the Brotli format. A chunk that hardly shrinks is stored uncompressed within that format, because
/// decompressing it would slow every verification and restore down. After several such chunks in a row, only samples are compressed.
/// </summary>
internal sealed class ChunkEncoder
{
    private const int Quality = 2;
    private const int WindowBits = 18;

    /// <summary>Compression must save at least the chunk's length divided by this number.</summary>
    private const int SavingDivisor = 16;

    private const int MaxSkippedChunks = 15;

    /// <summary>The last meta-block of a Brotli stream, without content (RFC 7932, section 9.2).</summary>
    private const byte LastMetaBlock = 0b11;

    private int _failuresInARow;
    private int _chunksToSkip;

    /// <summary>Encodes a chunk of 1 to <see cref="SectionWriter.ChunkBytes"/> bytes, and returns the length of the result.</summary>
    public int Encode(ReadOnlySpan<byte> chunk, Span<byte> into)
    {
        if (_chunksToSkip > 0)
        {
            _chunksToSkip--;
            return WriteUncompressed(chunk, into);
        }

        if (!BrotliEncoder.TryCompress(chunk, into, out var length, Quality, WindowBits))
        {
            throw new UnreachableException("A compressed chunk is longer than a frame.");
        }

        if (length <= chunk.Length - (chunk.Length / SavingDivisor))
        {
            _failuresInARow = 0;
            return length;
        }

        _chunksToSkip = _failuresInARow;
        _failuresInARow = Math.Min(_failuresInARow + 1, MaxSkippedChunks);
        return WriteUncompressed(chunk, into);
    }

    // Writes a stream with one uncompressed meta-block (RFC 7932, sections 9.1 and 9.2), which .NET's encoder can't be told to do.
    // From the lowest bit on, the header has: 0 for the default window, 0 for "not the last block", 2 bits for the number of nibbles in
    // the length, the length minus 1, and 1 for "uncompressed".
    private static int WriteUncompressed(ReadOnlySpan<byte> chunk, Span<byte> into)
    {
        var storedLength = (uint)chunk.Length - 1;
        var nibbles = storedLength <= ushort.MaxValue ? 4 : 5;
        var uncompressedBit = 4 + (4 * nibbles);
        BinaryPrimitives.WriteUInt32LittleEndian(into, ((uint)(nibbles - 4) << 2) | (storedLength << 4) | (1u << uncompressedBit));

        var headerBytes = (uncompressedBit / 8) + 1;
        chunk.CopyTo(into[headerBytes..]);
        into[headerBytes + chunk.Length] = LastMetaBlock;
        return headerBytes + chunk.Length + 1;
    }
}
