using Flotilla.Primitives;
using Flotilla.Registers;
using Flotilla.Shards.State.Epochs;

namespace Flotilla.Shards.Hosting.Epochs;

/// <summary>
/// The disk format of the leaderless modes quorum and async. A <em>persist</em> is a group of <see cref="RegisterRecord"/>s that is written
/// as one unit. A record is either a written key with its value (an <em>item</em>), or a <em>milestone</em>: the note that a period in such
/// a mode (an <em>epoch</em>) was opened, sealed or ended. The format is versioned and append-only.
/// </summary>
/// <remarks>
/// <code>
/// records = format:u8 (1)  count:varint (1 or more)  count × record
/// record  = 1:u8  kind:u8 (0 opened, 1 sealed, 2 ended)  epoch:varint  index:varint  origin:varint
///         | 2:u8  epoch:varint  item
/// </code>
/// The rest is as in <c>RegisterEncoding</c>.
/// </remarks>
public static class RegisterRecordCodec
{
    /// <summary>The first byte.</summary>
    public const byte Format = 1;

    private const byte MilestoneRecord = 1;
    private const byte HeldRecord = 2;

    /// <summary>Encodes the records of one persist into a new buffer.</summary>
    public static byte[] Encode(IReadOnlyList<RegisterRecord> records)
    {
        ArgumentNullException.ThrowIfNull(records);
        ArgumentOutOfRangeException.ThrowIfZero(records.Count, nameof(records));
        var writer = new EncodedWriter(64 + records.Sum(static r => r is RegisterRecord.Held held ? held.Item.Cost + 32 : 32));
        Encode(records, writer);
        return writer.ToArray();
    }

    /// <summary>Appends the records of one persist to <paramref name="writer"/>.</summary>
    internal static void Encode(IReadOnlyList<RegisterRecord> records, EncodedWriter writer)
    {
        writer.Byte(Format);
        writer.Varint((uint)records.Count);
        foreach (var record in records)
        {
            switch (record)
            {
                case RegisterRecord.Milestone milestone:
                    writer.Byte(MilestoneRecord);
                    writer.Byte((byte)milestone.Kind);
                    writer.Epoch(milestone.Epoch);
                    writer.Varint(milestone.Index);
                    writer.Epoch(milestone.Origin);
                    break;
                case RegisterRecord.Held held:
                    writer.Byte(HeldRecord);
                    writer.Epoch(held.Epoch);
                    writer.Item(held.Item);
                    break;
                default:
                    throw new InvalidOperationException($"{record.GetType().Name} is not encoded.");
            }
        }
    }

    /// <summary>Decodes the records of one persist. Items are slices of <paramref name="bytes"/>, which must never change.</summary>
    /// <exception cref="MalformedPayloadException">The bytes are not exactly the records of one persist.</exception>
    public static IReadOnlyList<RegisterRecord> Decode(ReadOnlyMemory<byte> bytes)
    {
        var reader = new EncodedReader<MalformedPayloadException>(bytes);
        var format = reader.Byte();
        reader.Require(format == Format, $"the format of register records is {format}, and this program knows {Format}");
        var records = new List<RegisterRecord>();
        for (var count = reader.Int32(1, int.MaxValue); count > 0; count--)
        {
            var kind = reader.Byte();
            reader.Require(kind is MilestoneRecord or HeldRecord, "there is no such register record");
            records.Add(kind == MilestoneRecord ? ReadMilestone(ref reader) : new RegisterRecord.Held(reader.Epoch(), reader.Item()));
        }

        reader.Require(reader.Remaining == 0, "bytes follow the records");
        return records;
    }

    private static RegisterRecord.Milestone ReadMilestone(ref EncodedReader<MalformedPayloadException> reader)
    {
        var kind = (MilestoneKind)reader.Byte();
        reader.Require(kind is MilestoneKind.Opened or MilestoneKind.Sealed or MilestoneKind.Ended, "there is no such milestone");
        return new RegisterRecord.Milestone(kind, reader.Epoch(), reader.Varint(ulong.MaxValue), reader.Epoch());
    }
}
