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
    // Each record begins with 16 common bytes, and fields of 8 bytes follow at offsets 16, 24 and 32. These constants are the size of a
    // record with that many fields, which is also the offset of any content after the fields.
    private const int OneFieldBytes = 24;
    private const int TwoFieldsBytes = 32;
    private const int ThreeFieldsBytes = 40;

    // In an identity record, the bytes before each peer's name: incarnation (8), length of the name (4), "reported empty" (1), padding (3).
    private const int PeerHeadBytes = 16;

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
        if (!Is(RecordKind.Entries, ThreeFieldsBytes) || Number is 0 or > int.MaxValue)
        {
            return false;
        }

        group = new GroupId(UInt64At(16));
        first = new LogIndex(UInt64At(24));
        term = new Term(UInt64At(32));
        count = (int)Number;
        return first.Value > 0 && first.Value <= ulong.MaxValue - (ulong)count;
    }

    /// <summary>An enumerator over the entries of the record.</summary>
    public EntryCursor Entries => new(_record[ThreeFieldsBytes..], (int)Number);

    /// <summary>Reads a hard state.</summary>
    public bool TryReadHardState(out GroupId group, out HardState state)
    {
        group = default;
        state = default;
        if (!Is(RecordKind.HardState, ThreeFieldsBytes))
        {
            return false;
        }

        NodeId vote = default;
        if (Number > 0) // The number is the length of the vote plus one, or 0 without a vote.
        {
            var voteBytes = Number - 1;
            if (voteBytes > _record.Length - ThreeFieldsBytes)
            {
                return false;
            }

            vote = new NodeId(Encoding.UTF8.GetString(_record.Slice(ThreeFieldsBytes, (int)voteBytes)));
        }

        group = new GroupId(UInt64At(16));
        state = new HardState(new Term(UInt64At(24)), vote, new LogIndex(UInt64At(32)));
        return true;
    }

    /// <summary>Reads an identity state: whether this replica is admitted to its group, and the incarnations of its peers.</summary>
    public bool TryReadIdentity(out GroupId group, out IdentityState identity)
    {
        group = default;
        identity = IdentityState.Empty;
        if (!Is(RecordKind.Identity, TwoFieldsBytes))
        {
            return false;
        }

        // The number of peers sizes an array, so it is first checked against the space that the record has for them.
        var unread = _record[TwoFieldsBytes..];
        if (Number > unread.Length / PeerHeadBytes)
        {
            return false;
        }

        var known = new KnownPeer[Number];
        for (var i = 0; i < known.Length; i++)
        {
            if (unread.Length < PeerHeadBytes)
            {
                return false;
            }

            var incarnation = new Incarnation(BinaryPrimitives.ReadUInt64LittleEndian(unread));
            var nameBytes = BinaryPrimitives.ReadUInt32LittleEndian(unread[8..]);
            var reportedEmpty = unread[12] != 0;
            unread = unread[PeerHeadBytes..];
            if (nameBytes > unread.Length)
            {
                return false;
            }

            var peer = new NodeId(Encoding.UTF8.GetString(unread[..(int)nameBytes]));
            known[i] = new KnownPeer(peer, incarnation, reportedEmpty);
            unread = unread[(int)nameBytes..];
        }

        group = new GroupId(UInt64At(16));
        var isAdmitted = _record[24] != 0;
        identity = new IdentityState(isAdmitted, known);
        return true;
    }

    /// <summary>Reads "entries up to here are no longer needed". The term is 0 if it is unknown.</summary>
    public bool TryReadReleased(out GroupId group, out LogBase through)
    {
        var isValid = Is(RecordKind.Released, ThreeFieldsBytes);
        group = isValid ? new GroupId(UInt64At(16)) : default;
        through = isValid ? new LogBase(new LogIndex(UInt64At(24)), new Term(UInt64At(32))) : default;
        return isValid;
    }

    /// <summary>Reads "all entries are deleted; the log begins behind this".</summary>
    public bool TryReadReset(out GroupId group, out LogBase to)
    {
        var isValid = Is(RecordKind.Reset, ThreeFieldsBytes);
        group = isValid ? new GroupId(UInt64At(16)) : default;
        to = isValid ? new LogBase(new LogIndex(UInt64At(24)), new Term(UInt64At(32))) : default;
        return isValid;
    }

    /// <summary>Reads "the group is deleted, with everything that the log has of it".</summary>
    public bool TryReadForgotten(out GroupId group)
    {
        var isValid = Is(RecordKind.Forgotten, OneFieldBytes);
        group = isValid ? new GroupId(UInt64At(16)) : default;
        return isValid;
    }

    /// <summary>
    /// Reads the head of a record of registers: the group, the record's number, and the length of its content (1 or more). Such a record
    /// holds writes of the modes <c>quorum</c> and <c>async</c>, which bypass Raft.
    /// </summary>
    public bool TryReadRegistersHead(out GroupId group, out ulong number, out int length)
    {
        group = default;
        number = 0;
        length = 0;
        if (!Is(RecordKind.Registers, TwoFieldsBytes) || Number is 0 or > int.MaxValue)
        {
            return false;
        }

        group = new GroupId(UInt64At(16));
        number = UInt64At(24);
        length = (int)Number;
        return number > 0;
    }

    /// <summary>Reads the content of a record of registers. False if it is shorter than the head says.</summary>
    public bool TryReadRegisters(out ReadOnlySpan<byte> bytes)
    {
        var isValid = Number <= _record.Length - TwoFieldsBytes;
        bytes = isValid ? _record.Slice(TwoFieldsBytes, (int)Number) : default;
        return isValid;
    }

    /// <summary>
    /// Reads "register records up to <paramref name="through"/> are no longer needed, and <paramref name="last"/> is the highest
    /// number so far".
    /// </summary>
    public bool TryReadRegistersReleased(out GroupId group, out ulong through, out ulong last)
    {
        var isValid = Is(RecordKind.RegistersReleased, ThreeFieldsBytes);
        group = isValid ? new GroupId(UInt64At(16)) : default;
        through = isValid ? UInt64At(24) : 0;
        last = isValid ? UInt64At(32) : 0;
        return isValid && through <= last;
    }

    /// <summary>Reads the last entry of a group at the beginning of the segment.</summary>
    public bool TryReadLast(out GroupId group, out LogIndex index, out Term term)
    {
        var isValid = Is(RecordKind.Last, ThreeFieldsBytes);
        group = isValid ? new GroupId(UInt64At(16)) : default;
        index = isValid ? new LogIndex(UInt64At(24)) : default;
        term = isValid ? new Term(UInt64At(32)) : default;
        return isValid;
    }

    /// <summary>Reads the oldest segment that is still needed.</summary>
    public bool TryReadOldest(out ulong sequence)
    {
        var isValid = Is(RecordKind.Oldest, OneFieldBytes);
        sequence = isValid ? UInt64At(16) : 0;
        return isValid;
    }

    /// <summary>Reads the segment that follows.</summary>
    public bool TryReadContinues(out ulong sequence, out ulong generation)
    {
        var isValid = Is(RecordKind.Continues, TwoFieldsBytes);
        sequence = isValid ? UInt64At(16) : 0;
        generation = isValid ? UInt64At(24) : 0;
        return isValid;
    }

    private bool Is(RecordKind kind, int minBytes) => Kind == kind && _record.Length >= minBytes;

    private ulong UInt64At(int at) => BinaryPrimitives.ReadUInt64LittleEndian(_record[at..]);
}

/// <summary>Walks over the entries of one record: kind and payload of each, in order.</summary>
public ref struct EntryCursor
{
    private const int EntryHeadBytes = 5; // The kind (1 byte) and the length of the payload (4 bytes).

    private ReadOnlySpan<byte> _unread;
    private int _left;
    private int _offset;

    internal EntryCursor(ReadOnlySpan<byte> entries, int count)
    {
        _unread = entries;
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
        if (_left == 0 || _unread.Length < EntryHeadBytes)
        {
            return false;
        }

        var length = BinaryPrimitives.ReadUInt32LittleEndian(_unread[1..]);
        if (length > _unread.Length - EntryHeadBytes)
        {
            return false;
        }

        Kind = (EntryKind)_unread[0];
        Payload = _unread.Slice(EntryHeadBytes, (int)length);
        _offset += EntryHeadBytes + (int)length;
        _unread = _unread[(EntryHeadBytes + (int)length)..];
        _left--;
        return true;
    }

    /// <summary>Bytes read so far.</summary>
    public readonly int Offset => _offset;
}
