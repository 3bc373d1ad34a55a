using System.Buffers.Binary;
using Flotilla.Topology;

namespace Flotilla.Wire.Log;

/// <summary>The kind of a batch. Explicit and append-only: the values are on disk.</summary>
public enum BatchKind : byte
{
    /// <summary>Records that were appended.</summary>
    Data = 0,

    /// <summary>The first batch of a segment: the small state of every group, so that older segments can be deleted.</summary>
    Head = 1,

    /// <summary>The last batch of a segment that has a successor. It names the successor, so that its loss is noticed.</summary>
    Seal = 2,

    /// <summary>Written when the log is closed cleanly, to confirm the batch before it.</summary>
    Close = 3,
}

/// <summary>
/// The header of a batch in the write-ahead log. A batch is the unit of group commit: one write and one sync. The header has the format
/// of a log record, so a reader can skip it like any record. It has a checksum of its own, so recovery recognizes it even if the batch
/// before it is damaged. So there are two checksums: one of this header alone, and <see cref="Checksum"/> for the whole batch.
/// </summary>
/// <remarks><code>
/// at  bytes  (little-endian)             at  bytes
///  0  4      checksum of this header     16  8      Generation
///  4  4      length of this header, 48   24  8      Durable
///  8  1      RecordKind.Batch            32  4      BatchBytes
///  9  1      Kind                        36  4      Previous
/// 12  4      Records                     40  4      Checksum
/// </code>All other bytes are 0.</remarks>
/// <param name="Kind">The kind of the batch.</param>
/// <param name="Records">How many records follow.</param>
/// <param name="Generation">The segment's generation, which tells old bytes of a recycled file from new ones.</param>
/// <param name="Durable">Everything in the segment below this offset was durable when the batch was written.</param>
/// <param name="BatchBytes">Bytes of the batch, this header included; a multiple of 8.</param>
/// <param name="Previous">The checksum of the batch before, or of the segment header: seeds <paramref name="Checksum"/>.</param>
/// <param name="Checksum">CRC32C, seeded with <paramref name="Previous"/>, over this header and the first eight bytes (the
/// <i>head</i>) of each record. A record's head contains the checksum of its content.</param>
public readonly record struct BatchHeader(
    BatchKind Kind, uint Records, ulong Generation, ulong Durable, uint BatchBytes, uint Previous, uint Checksum)
{
    /// <summary>Bytes of the encoded header.</summary>
    public const int Bytes = 48;

    /// <summary>The generation's offset in the header. Recovery finds headers by searching for the generation.</summary>
    public const int GenerationOffset = 16;

    // The batch's checksum covers the bytes between the header's own checksum and the field for the batch's checksum.
    private const int CoveredStart = 4;
    private const int CoveredEnd = 40;

    /// <summary>Encodes into the first <see cref="Bytes"/> of <paramref name="to"/>.</summary>
    public void Write(Span<byte> to)
    {
        to = to[..Bytes];
        WriteCoveredFields(to);
        BinaryPrimitives.WriteUInt32LittleEndian(to[40..], Checksum);
        BinaryPrimitives.WriteUInt32LittleEndian(to[44..], 0);
        RecordHead.WriteChecksum(to);
    }

    /// <summary>Reads a header. False if <paramref name="from"/> does not begin with a complete one.</summary>
    public static bool TryRead(ReadOnlySpan<byte> from, out BatchHeader header)
    {
        header = default;
        if (from.Length < Bytes)
        {
            return false;
        }

        from = from[..Bytes];
        var looksLikeHeader = BinaryPrimitives.ReadUInt32LittleEndian(from[4..]) == Bytes && from[8] == (byte)RecordKind.Batch;
        if (!looksLikeHeader || !RecordHead.Verify(from))
        {
            return false;
        }

        header = new BatchHeader(
            (BatchKind)from[9],
            BinaryPrimitives.ReadUInt32LittleEndian(from[12..]),
            BinaryPrimitives.ReadUInt64LittleEndian(from[16..]),
            BinaryPrimitives.ReadUInt64LittleEndian(from[24..]),
            BinaryPrimitives.ReadUInt32LittleEndian(from[32..]),
            BinaryPrimitives.ReadUInt32LittleEndian(from[36..]),
            BinaryPrimitives.ReadUInt32LittleEndian(from[40..]));
        return header.Generation != 0 && header.BatchBytes >= Bytes && header.BatchBytes % RecordHead.Alignment == 0;
    }

    /// <summary>
    /// Computes the checksum for a batch with this header: over its fields, except for its two checksums, and the eight-byte
    /// heads of <paramref name="records"/>. Null if the records are malformed or their number is wrong, or if
    /// <paramref name="verify"/> is set and one has a wrong checksum.
    /// </summary>
    public uint? ComputeChecksum(ReadOnlySpan<byte> records, bool verify)
    {
        Span<byte> fields = stackalloc byte[Bytes];
        WriteCoveredFields(fields);
        var checksum = Crc32C.Compute(Previous, fields[CoveredStart..CoveredEnd]);
        uint count = 0;
        while (!records.IsEmpty)
        {
            if (!RecordHead.TryTake(ref records, out var record) || (verify && !RecordHead.Verify(record)))
            {
                return null;
            }

            checksum = Crc32C.Compute(checksum, record[..RecordHead.Bytes]);
            count++;
        }

        return count == Records ? checksum : null;
    }

    /// <summary>Computes the batch's checksum for records that are already verified, from their concatenated eight-byte heads.</summary>
    public uint ComputeChecksum(ReadOnlySpan<byte> recordHeads)
    {
        Span<byte> fields = stackalloc byte[Bytes];
        WriteCoveredFields(fields);
        return Crc32C.Compute(Crc32C.Compute(Previous, fields[CoveredStart..CoveredEnd]), recordHeads);
    }

    private void WriteCoveredFields(Span<byte> to)
    {
        BinaryPrimitives.WriteUInt32LittleEndian(to[4..], Bytes);
        to[8] = (byte)RecordKind.Batch;
        to[9] = (byte)Kind;
        to[10] = 0;
        to[11] = 0;
        BinaryPrimitives.WriteUInt32LittleEndian(to[12..], Records);
        BinaryPrimitives.WriteUInt64LittleEndian(to[16..], Generation);
        BinaryPrimitives.WriteUInt64LittleEndian(to[24..], Durable);
        BinaryPrimitives.WriteUInt32LittleEndian(to[32..], BatchBytes);
        BinaryPrimitives.WriteUInt32LittleEndian(to[36..], Previous);
    }
}
