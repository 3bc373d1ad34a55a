using System.Buffers.Binary;
using Flotilla.Topology;

namespace Flotilla.Wire.Log;

/// <summary>
/// The kinds of records in the write-ahead log. A <i>group</i> is the Raft group of one shard. <i>Register records</i> hold its writes
/// in the modes <c>quorum</c> and <c>async</c>, which bypass Raft. Explicit and append-only: the values are on disk.
/// </summary>
/// <remarks>
/// A record begins with the bytes that <see cref="RecordHead"/> describes. What follows depends on the kind; numbers have 8 bytes
/// unless noted:
/// <code>
/// kind                 number at byte 12           from byte 16 on
/// Batch                records that follow         generation, durable offset, batch length:4, previous:4, checksum:4, 0:4
/// Entries              entries                     group, first index, term, then for each entry kind:1, length:4, payload
/// HardState            length of the vote + 1;     group, term, commit, vote in UTF-8
///                      0 without a vote
/// Identity             peers                       group, admitted:1, 0:7, then for each peer incarnation, length of its id:4,
///                                                  reported empty:1, 0:3, id in UTF-8
/// Released             0                           group, index, term of that entry (0 if unknown)
/// Last                 0                           group, index, term
/// Oldest               0                           sequence
/// Continues            0                           sequence, generation
/// Reset                0                           group, index, term
/// Forgotten            0                           group
/// Registers            bytes of content            group, number in the group, content
/// RegistersReleased    0                           group, number, last number given out
/// </code>
/// A program refuses a log with an unknown kind. Programs older than the register modes do not know the last two.
/// </remarks>
public enum RecordKind : byte
{
    /// <summary>The head of a batch (<see cref="BatchHeader"/>).</summary>
    Batch = 1,

    /// <summary>Consecutive entries of one group and one term; stored entries from the first one's index on are replaced.</summary>
    Entries = 2,

    /// <summary>The hard state of one group.</summary>
    HardState = 3,

    /// <summary>The identity state of one group.</summary>
    Identity = 4,

    /// <summary>Entries of one group up to an index are no longer needed.</summary>
    Released = 5,

    /// <summary>The last entry of one group when the segment began. In head batches only.</summary>
    Last = 6,

    /// <summary>The number of the oldest segment that is still needed.</summary>
    Oldest = 7,

    /// <summary>The segment that follows. In seal batches only.</summary>
    Continues = 8,

    /// <summary>All entries of one group are deleted, and its log begins anew behind an index.</summary>
    Reset = 9,

    /// <summary>One group is deleted, with everything that the log has of it.</summary>
    Forgotten = 10,

    /// <summary>One persist of a group's registers, as opaque bytes. The records are numbered 1, 2, 3 … in the group.</summary>
    Registers = 11,

    /// <summary>Register records of one group up to a number are no longer needed. Also has the highest number so far.</summary>
    RegistersReleased = 12,
}

/// <summary>
/// The beginning of every record: a checksum of the rest (4 bytes), the length including this head (4 bytes, a multiple of 8),
/// the kind (1 byte), 3 zero bytes (in the head of a batch the first one is the <see cref="BatchKind"/>), and a number (4 bytes).
/// </summary>
public static class RecordHead
{
    /// <summary>Bytes of checksum and length.</summary>
    public const int Bytes = 8;

    /// <summary>Records begin at multiples of this.</summary>
    public const int Alignment = 8;

    /// <summary>The shortest record: the head, the kind and a number.</summary>
    public const int MinRecordBytes = 16;

    /// <summary>Rounds a length up to where the next record may begin.</summary>
    public static int Align(int bytes) => checked(bytes + Alignment - 1) & ~(Alignment - 1);

    /// <summary>Writes the checksum into a record that is otherwise complete.</summary>
    public static void WriteChecksum(Span<byte> record) => BinaryPrimitives.WriteUInt32LittleEndian(record, Crc32C.Compute(0, record[4..]));

    /// <summary>Whether a record has the right checksum.</summary>
    public static bool Verify(ReadOnlySpan<byte> record) =>
        BinaryPrimitives.ReadUInt32LittleEndian(record) == Crc32C.Compute(0, record[4..]);

    /// <summary>The length in a record's head; 0 if it is not valid.</summary>
    public static int Length(ReadOnlySpan<byte> head)
    {
        var length = BinaryPrimitives.ReadUInt32LittleEndian(head[4..]);
        return length is >= MinRecordBytes and <= int.MaxValue && length % Alignment == 0 ? (int)length : 0;
    }

    /// <summary>Takes the record at the beginning of <paramref name="from"/>. False if there is no complete one.</summary>
    public static bool TryTake(ref ReadOnlySpan<byte> from, out ReadOnlySpan<byte> record)
    {
        record = default;
        if (from.Length < Bytes)
        {
            return false;
        }

        var length = Length(from);
        if (length == 0 || length > from.Length)
        {
            return false;
        }

        record = from[..length];
        from = from[length..];
        return true;
    }
}
