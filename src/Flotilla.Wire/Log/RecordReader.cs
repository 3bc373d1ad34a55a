using System.Buffers.Binary;
using System.Text;
using Flotilla.Raft;

namespace Flotilla.Wire.Log;

/// <summary>
/// Decodes one record of the write-ahead log, whose checksum was verified. <see cref="RecordKind"/> documents the byte layout of each
/// kind, and so the offsets that are used here. Every method returns false for a malformed record, and never throws.
/// </summary>
public readonly ref struct RecordReader
{
    private readonly ReadOnlySpan<byte> _record;

    /// <summary>A reader over one whole record.</summary>
    public RecordReader(ReadOnlySpan<byte> record) => _record = record;

    /// <summary>The kind of the record.</summary>
    public RecordKind Kind => (RecordKind)_record[8];

    /// <summary>The number in the record's header. Its meaning depends on the kind, and is usually a count.</summary>
    private uint Number => BinaryPrimitives.ReadUInt32LittleEndian(_record[12..]);

    /// <summary>Reads the head of a record with entries: the group, the first index, the term, and the number of entries.</summary>
    public bool TryReadEntriesHead(out GroupId group, out LogIndex first, out Term term, out int count)
    {
        group = default;
        first = default;
        term = default;
        count = 0;
        if (Kind != RecordKind.Entries || _record.Length < 40 || Number is 0 or > int.MaxValue)
        {
            return false;
        }

        group = new GroupId(UInt64(16));
        first = new LogIndex(UInt64(24));
        term = new Term(UInt64(32));
        count = (int)Number;
        return first.Value > 0 && first.Value <= ulong.MaxValue - (ulong)count;
    }

    /// <summary>An enumerator over the entries of the record.</summary>
    public EntryCursor Entries => new(_record[40..], (int)Number);

    /// <summary>Reads a hard state.</summary>
    public bool TryReadHardState(out GroupId group, out HardState state)
    {
        group = default;
        state = default;
        if (Kind != RecordKind.HardState || _record.Length < 40)
        {
            return false;
        }

        NodeId vote = default;
        if (Number > 0)
        {
            var bytes = Number - 1;
            if (bytes > _record.Length - 40)
            {
                return false;
            }

            vote = new NodeId(Encoding.UTF8.GetString(_record.Slice(40, (int)bytes)));
        }

        group = new GroupId(UInt64(16));
        state = new HardState(new Term(UInt64(24)), vote, new LogIndex(UInt64(32)));
        return true;
    }

    /// <summary>Reads an identity state.</summary>
    public bool TryReadIdentity(out GroupId group, out IdentityState identity)
    {
        group = default;
        identity = IdentityState.Empty;
        // A peer takes at least 16 bytes. This check keeps a wrong number from sizing an array.
        if (Kind != RecordKind.Identity || _record.Length < 32 || Number > (_record.Length - 32) / 16)
        {
            return false;
        }

        var known = new KnownPeer[Number];
        var rest = _record[32..];
        for (var i = 0; i < known.Length; i++)
        {
            if (rest.Length < 16)
            {
                return false;
            }

            var nameBytes = BinaryPrimitives.ReadUInt32LittleEndian(rest[8..]);
            if (nameBytes > rest.Length - 16)
            {
                return false;
            }

            known[i] = new KnownPeer(
                new NodeId(Encoding.UTF8.GetString(rest.Slice(16, (int)nameBytes))),
                new Incarnation(BinaryPrimitives.ReadUInt64LittleEndian(rest)),
                rest[12] != 0);
            rest = rest[(16 + (int)nameBytes)..];
        }

        group = new GroupId(UInt64(16));
        identity = new IdentityState(_record[24] != 0, known);
        return true;
    }

    /// <summary>Reads "entries up to here are no longer needed". The term is 0 if it is unknown.</summary>
    public bool TryReadReleased(out GroupId group, out LogBase through)
    {
        var ok = Kind == RecordKind.Released && _record.Length >= 40;
        group = ok ? new GroupId(UInt64(16)) : default;
        through = ok ? new LogBase(new LogIndex(UInt64(24)), new Term(UInt64(32))) : default;
        return ok;
    }

    /// <summary>Reads "all entries are deleted; the log begins behind this".</summary>
    public bool TryReadReset(out GroupId group, out LogBase to)
    {
        var ok = Kind == RecordKind.Reset && _record.Length >= 40;
        group = ok ? new GroupId(UInt64(16)) : default;
        to = ok ? new LogBase(new LogIndex(UInt64(24)), new Term(UInt64(32))) : default;
        return ok;
    }

    /// <summary>Reads "the group is deleted, with everything that the log has of it".</summary>
    public bool TryReadForgotten(out GroupId group)
    {
        var ok = Kind == RecordKind.Forgotten && _record.Length >= 24;
        group = ok ? new GroupId(UInt64(16)) : default;
        return ok;
    }

    /// <summary>
    /// Reads the head of a record of registers: the group, the record's number, and the length of its content (1 or more).
    /// </summary>
    public bool TryReadRegistersHead(out GroupId group, out ulong number, out int length)
    {
        group = default;
        number = 0;
        length = 0;
        if (Kind != RecordKind.Registers || _record.Length < 32 || Number is 0 or > int.MaxValue)
        {
            return false;
        }

        group = new GroupId(UInt64(16));
        number = UInt64(24);
        length = (int)Number;
        return number > 0;
    }

    /// <summary>Reads the content of a record of registers. False if it is shorter than the head says.</summary>
    public bool TryReadRegisters(out ReadOnlySpan<byte> bytes)
    {
        var ok = Number <= _record.Length - 32;
        bytes = ok ? _record.Slice(32, (int)Number) : default;
        return ok;
    }

    /// <summary>
    /// Reads "register records up to <paramref name="through"/> are no longer needed, and <paramref name="last"/> is the highest
    /// number so far".
    /// </summary>
    public bool TryReadRegistersReleased(out GroupId group, out ulong through, out ulong last)
    {
        var ok = Kind == RecordKind.RegistersReleased && _record.Length >= 40;
        group = ok ? new GroupId(UInt64(16)) : default;
        through = ok ? UInt64(24) : 0;
        last = ok ? UInt64(32) : 0;
        return ok && through <= last;
    }

    /// <summary>Reads the last entry of a group at the beginning of the segment.</summary>
    public bool TryReadLast(out GroupId group, out LogIndex index, out Term term)
    {
        var ok = Kind == RecordKind.Last && _record.Length >= 40;
        group = ok ? new GroupId(UInt64(16)) : default;
        index = ok ? new LogIndex(UInt64(24)) : default;
        term = ok ? new Term(UInt64(32)) : default;
        return ok;
    }

    /// <summary>Reads the oldest segment that is still needed.</summary>
    public bool TryReadOldest(out ulong sequence)
    {
        var ok = Kind == RecordKind.Oldest && _record.Length >= 24;
        sequence = ok ? UInt64(16) : 0;
        return ok;
    }

    /// <summary>Reads the segment that follows.</summary>
    public bool TryReadContinues(out ulong sequence, out ulong generation)
    {
        var ok = Kind == RecordKind.Continues && _record.Length >= 32;
        sequence = ok ? UInt64(16) : 0;
        generation = ok ? UInt64(24) : 0;
        return ok;
    }

    private ulong UInt64(int at) => BinaryPrimitives.ReadUInt64LittleEndian(_record[at..]);
}

/// <summary>Walks over the entries of one record: kind and payload of each, in order.</summary>
public ref struct EntryCursor
{
    private const int EntryHeadBytes = 5; // The kind (1 byte) and the length of the payload (4 bytes).

    private ReadOnlySpan<byte> _rest;
    private int _left;
    private int _offset;

    internal EntryCursor(ReadOnlySpan<byte> entries, int count)
    {
        _rest = entries;
        _left = count;
    }

    /// <summary>The entry's kind.</summary>
    public EntryKind Kind { get; private set; }

    /// <summary>The entry's payload.</summary>
    public ReadOnlySpan<byte> Payload { get; private set; }

    /// <summary>How many entries are left.</summary>
    public readonly int Left => _left;

    /// <summary>Moves to the next entry. False at the end, or if the record is malformed (then <see cref="Left"/> is not 0).</summary>
    public bool TryNext()
    {
        if (_left == 0 || _rest.Length < EntryHeadBytes)
        {
            return false;
        }

        var length = BinaryPrimitives.ReadUInt32LittleEndian(_rest[1..]);
        if (length > _rest.Length - EntryHeadBytes)
        {
            return false;
        }

        Kind = (EntryKind)_rest[0];
        Payload = _rest.Slice(EntryHeadBytes, (int)length);
        _offset += EntryHeadBytes + (int)length;
        _rest = _rest[(EntryHeadBytes + (int)length)..];
        _left--;
        return true;
    }

    /// <summary>Bytes read so far.</summary>
    public readonly int Offset => _offset;
}
