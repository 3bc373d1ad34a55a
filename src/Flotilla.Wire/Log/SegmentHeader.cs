using System.Buffers.Binary;
using Flotilla.Topology;

namespace Flotilla.Wire.Log;

/// <summary>
/// The first sector of a log segment. It fits into one sector, so a crash leaves either the old header or the new one. See
/// docs/internals/storage.md.
/// </summary>
/// <remarks><code>
/// at    bytes  (all numbers of the log are little-endian)
///   0   8      "FLTWAL\r\n"
///   8   4      format version, 1
///  16   8      generation
///  24   8      sequence
///  32   8      length of the file
///  40   8      where the segment before ends
///  48   8      generation of the segment before
///  56   4      checksum of the last batch of the segment before
///  64   8      owner: the incarnation of the data directory
/// 508   4      CRC32C of bytes 0 to 507; it seeds the checksum of the first batch
/// </code>All other bytes are 0.</remarks>
/// <param name="Generation">A new number each time a file becomes a segment; all its batches carry it. Never 0.</param>
/// <param name="Sequence">The segment's place in the log: 1, 2, 3 …</param>
/// <param name="SegmentBytes">The durable length of the file when it became this segment. A shorter file is damaged.</param>
/// <param name="PredecessorEnd">Where the previous segment ends; bytes behind are ignored. 0 for the first segment.</param>
/// <param name="PredecessorGeneration">Generation of the segment before this one; 0 for the first.</param>
/// <param name="PredecessorChecksum">Checksum of the last batch before <paramref name="PredecessorEnd"/>; 0 for the first.</param>
/// <param name="Owner">The same in all segments of one log, and different in every other log.</param>
public readonly record struct SegmentHeader(
    ulong Generation,
    ulong Sequence,
    ulong SegmentBytes,
    ulong PredecessorEnd,
    ulong PredecessorGeneration,
    uint PredecessorChecksum,
    ulong Owner)
{
    /// <summary>Bytes of the encoded header: one sector.</summary>
    public const int Bytes = 512;

    /// <summary>The only version of the format so far.</summary>
    public const uint FormatVersion = 1;

    // "FLTWAL" and a line end in both conventions, so that a file converted as text is not taken for a segment.
    private const ulong Magic = 0x0A0D_4C41_5754_4C46;

    /// <summary>
    /// Writes the header into the first <see cref="Bytes"/> of <paramref name="to"/>. Returns its checksum, which seeds the first batch.
    /// </summary>
    public uint Write(Span<byte> to)
    {
        to = to[..Bytes];
        to.Clear();
        BinaryPrimitives.WriteUInt64LittleEndian(to, Magic);
        BinaryPrimitives.WriteUInt32LittleEndian(to[8..], FormatVersion);
        BinaryPrimitives.WriteUInt64LittleEndian(to[16..], Generation);
        BinaryPrimitives.WriteUInt64LittleEndian(to[24..], Sequence);
        BinaryPrimitives.WriteUInt64LittleEndian(to[32..], SegmentBytes);
        BinaryPrimitives.WriteUInt64LittleEndian(to[40..], PredecessorEnd);
        BinaryPrimitives.WriteUInt64LittleEndian(to[48..], PredecessorGeneration);
        BinaryPrimitives.WriteUInt32LittleEndian(to[56..], PredecessorChecksum);
        BinaryPrimitives.WriteUInt64LittleEndian(to[64..], Owner);
        var checksum = Crc32C.Compute(0, to[..^4]);
        BinaryPrimitives.WriteUInt32LittleEndian(to[^4..], checksum);
        return checksum;
    }

    /// <summary>Reads a file's first sector. <paramref name="from"/> may be shorter than a sector if the file is.</summary>
    /// <param name="from">The sector.</param>
    /// <param name="header">The header, if the result is <see cref="SegmentHeaderState.Valid"/>.</param>
    /// <param name="checksum">The header's checksum in the same case.</param>
    /// <param name="version">The format version, if the result is <see cref="SegmentHeaderState.UnknownVersion"/>.</param>
    public static SegmentHeaderState Read(ReadOnlySpan<byte> from, out SegmentHeader header, out uint checksum, out uint version)
    {
        header = default;
        checksum = 0;
        version = 0;
        if (from.IndexOfAnyExcept((byte)0) < 0)
        {
            return SegmentHeaderState.Blank;
        }

        if (from.Length < Bytes || BinaryPrimitives.ReadUInt64LittleEndian(from) != Magic)
        {
            return SegmentHeaderState.Damaged;
        }

        from = from[..Bytes];
        checksum = BinaryPrimitives.ReadUInt32LittleEndian(from[^4..]);
        if (Crc32C.Compute(0, from[..^4]) != checksum)
        {
            return SegmentHeaderState.Damaged;
        }

        version = BinaryPrimitives.ReadUInt32LittleEndian(from[8..]);
        if (version != FormatVersion)
        {
            return SegmentHeaderState.UnknownVersion;
        }

        header = new SegmentHeader(
            BinaryPrimitives.ReadUInt64LittleEndian(from[16..]),
            BinaryPrimitives.ReadUInt64LittleEndian(from[24..]),
            BinaryPrimitives.ReadUInt64LittleEndian(from[32..]),
            BinaryPrimitives.ReadUInt64LittleEndian(from[40..]),
            BinaryPrimitives.ReadUInt64LittleEndian(from[48..]),
            BinaryPrimitives.ReadUInt32LittleEndian(from[56..]),
            BinaryPrimitives.ReadUInt64LittleEndian(from[64..]));
        var isNumbered = header.Generation != 0 && header.Sequence != 0;
        var hasValidLengths = header.SegmentBytes is >= Bytes and <= long.MaxValue && header.PredecessorEnd <= long.MaxValue;
        return isNumbered && hasValidLengths ? SegmentHeaderState.Valid : SegmentHeaderState.Damaged;
    }
}

/// <summary>What a file's first sector contains.</summary>
public enum SegmentHeaderState
{
    /// <summary>A segment of the log.</summary>
    Valid = 0,

    /// <summary>Only zeros: a spare file.</summary>
    Blank = 1,

    /// <summary>Neither a header nor zeros.</summary>
    Damaged = 2,

    /// <summary>A valid header of a format that this program does not know.</summary>
    UnknownVersion = 3,
}
