using System.Buffers.Binary;
using System.Text;
using Flotilla.Raft;

namespace Flotilla.Wire.Log;

/// <summary>
/// Encodes a batch of the write-ahead log, which is the unit of one write and one sync. <see cref="RecordKind"/> documents the byte
/// layout of each record, and so the offsets that are used here.
/// <para>Collects the records of one batch in one growing buffer. Each payload is copied once, into this buffer, and an entry needs no
/// allocation. Not thread-safe.</para>
/// </summary>
public sealed class BatchWriter
{
    /// <summary>A record with entries ends after this many bytes. So reading one entry never means reading many.</summary>
    public const int EntriesRecordBytes = 32 << 10;

    // Each record begins with 16 common bytes: checksum, length, kind, and a number. Fields of 8 bytes follow at offsets 16, 24 and 32.
    private const int CommonBytes = RecordHead.MinRecordBytes;
    private const int EntryHeadBytes = 5; // Before each entry's payload: its kind (1 byte) and its length (4 bytes).
    private const int VoteOffset = 40;
    private const int EntriesHeadBytes = 40;
    private const int RegistersHeadBytes = 32;
    private const int RetainedBytes = 512 << 10;

    // Large batches reuse one buffer until the next full garbage collection. Keeping that buffer forever could take a fifth of a small
    // node's working memory.
    private readonly WeakReference<byte[]> _lastLargeBuffer = new([]);
    private byte[]? _retainedBuffer; // The buffer of RetainedBytes that replaces a large one after Clear.
    private byte[] _buffer = new byte[1 << 10];
    private uint _records;

    /// <summary>Bytes of the batch so far, its head included.</summary>
    public int Length { get; private set; } = BatchHeader.Bytes;

    /// <summary>True if no record was added.</summary>
    public bool IsEmpty => _records == 0;

    /// <summary>Where the batch ends. Setting an earlier value drops the records that were added since.</summary>
    public (int Length, uint Records) End
    {
        get => (Length, _records);
        set => (Length, _records) = value;
    }

    /// <summary>Starts over with an empty batch.</summary>
    public void Clear()
    {
        Length = BatchHeader.Bytes;
        _records = 0;
        if (_buffer.Length > RetainedBytes)
        {
            _lastLargeBuffer.SetTarget(_buffer);
            _retainedBuffer ??= new byte[RetainedBytes];
            _buffer = _retainedBuffer;
        }
    }

    /// <summary>
    /// Adds a record with entries from <paramref name="start"/> on: at least one, and more while they have the same term and fit
    /// into <see cref="EntriesRecordBytes"/>. Returns how many. <paramref name="offset"/> is the record's position in the batch.
    /// </summary>
    public int AddEntries(GroupId group, IReadOnlyList<Entry> entries, int start, out int offset)
    {
        offset = Length;
        var term = entries[start].Term;
        var first = entries[start].Index;

        // Write the entries first, after the space for the record's head. The head follows below, once their number and size are known.
        var recordBytes = EntriesHeadBytes;
        var count = 0;
        while (start + count < entries.Count)
        {
            var entry = entries[start + count];
            var entryBytes = checked(EntryHeadBytes + entry.Payload.Length);
            var belongsInNextRecord = entry.Term != term || recordBytes + entryBytes > EntriesRecordBytes;
            if (count > 0 && belongsInNextRecord)
            {
                break;
            }

            var at = offset + recordBytes;
            EnsureCapacity(checked(at + entryBytes + RecordHead.Alignment));
            _buffer[at] = (byte)entry.Kind;
            BinaryPrimitives.WriteInt32LittleEndian(_buffer.AsSpan(at + 1), entry.Payload.Length);
            entry.Payload.Span.CopyTo(_buffer.AsSpan(at + EntryHeadBytes));
            recordBytes += entryBytes;
            count++;
        }

        var record = BeginRecord(RecordKind.Entries, (uint)count, recordBytes);
        BinaryPrimitives.WriteUInt64LittleEndian(record[16..], group.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(record[24..], first.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(record[32..], term.Value);
        record[recordBytes..].Clear(); // The padding.
        RecordHead.WriteChecksum(record);
        return count;
    }

    /// <summary>Adds a group's hard state.</summary>
    public void AddHardState(GroupId group, in HardState state)
    {
        var vote = state.VotedFor.Value;
        var voteBytes = vote is null ? 0 : Encoding.UTF8.GetByteCount(vote);
        var voteBytesPlusOne = vote is null ? 0 : (uint)voteBytes + 1; // 0 means no vote.
        var record = BeginRecord(RecordKind.HardState, voteBytesPlusOne, VoteOffset + voteBytes);
        BinaryPrimitives.WriteUInt64LittleEndian(record[16..], group.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(record[24..], state.Term.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(record[32..], state.Commit.Value);
        record[VoteOffset..].Clear();
        _ = Encoding.UTF8.GetBytes(vote, record[VoteOffset..]);
        RecordHead.WriteChecksum(record);
    }

    /// <summary>Adds a group's identity state: whether this replica is admitted, and the incarnations of the peers that it knows.</summary>
    public void AddIdentity(GroupId group, IdentityState identity)
    {
        const int fixedBytes = 32; // The record's head, the group, and the flag "admitted".
        const int peerHeadBytes = 16; // What precedes the name of each peer.
        var bytes = fixedBytes;
        for (var i = 0; i < identity.Known.Count; i++)
        {
            bytes = checked(bytes + peerHeadBytes + Encoding.UTF8.GetByteCount(identity.Known[i].Peer.Value ?? ""));
        }

        var record = BeginRecord(RecordKind.Identity, (uint)identity.Known.Count, bytes);
        BinaryPrimitives.WriteUInt64LittleEndian(record[16..], group.Value);
        record[24..].Clear();
        record[24] = identity.Admitted ? (byte)1 : (byte)0;
        var unwritten = record[fixedBytes..];
        for (var i = 0; i < identity.Known.Count; i++)
        {
            var peer = identity.Known[i];
            var nameBytes = Encoding.UTF8.GetBytes(peer.Peer.Value ?? "", unwritten[peerHeadBytes..]);
            BinaryPrimitives.WriteUInt64LittleEndian(unwritten, peer.Incarnation.Value);
            BinaryPrimitives.WriteInt32LittleEndian(unwritten[8..], nameBytes);
            unwritten[12] = peer.ReportedEmpty ? (byte)1 : (byte)0;
            unwritten = unwritten[(peerHeadBytes + nameBytes)..];
        }

        RecordHead.WriteChecksum(record);
    }

    /// <summary>Adds "entries up to <paramref name="through"/> are no longer needed". Its term may be 0: not known.</summary>
    public void AddReleased(GroupId group, LogBase through) =>
        AddNumbers(RecordKind.Released, group.Value, through.Index.Value, through.Term.Value);

    /// <summary>Adds "all entries are deleted; the log begins behind <paramref name="to"/>".</summary>
    public void AddReset(GroupId group, LogBase to) => AddNumbers(RecordKind.Reset, group.Value, to.Index.Value, to.Term.Value);

    /// <summary>Adds "the group is deleted, with everything that the log has of it".</summary>
    public void AddForgotten(GroupId group) => AddNumbers(RecordKind.Forgotten, group.Value);

    /// <summary>Adds a record of a group's registers; <paramref name="offset"/> is its position in the batch.</summary>
    public void AddRegisters(GroupId group, ulong number, ReadOnlySpan<byte> bytes, out int offset)
    {
        offset = Length;
        var record = BeginRecord(RecordKind.Registers, (uint)bytes.Length, checked(RegistersHeadBytes + bytes.Length));
        BinaryPrimitives.WriteUInt64LittleEndian(record[16..], group.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(record[24..], number);
        bytes.CopyTo(record[RegistersHeadBytes..]);
        record[(RegistersHeadBytes + bytes.Length)..].Clear();
        RecordHead.WriteChecksum(record);
    }

    /// <summary>
    /// Adds "register records up to <paramref name="through"/> are no longer needed, and <paramref name="last"/> is the highest
    /// number so far".
    /// </summary>
    public void AddRegistersReleased(GroupId group, ulong through, ulong last) =>
        AddNumbers(RecordKind.RegistersReleased, group.Value, through, last);

    /// <summary>Adds the index and term of a group's last entry at the beginning of the segment.</summary>
    public void AddLast(GroupId group, LogIndex index, Term term) => AddNumbers(RecordKind.Last, group.Value, index.Value, term.Value);

    /// <summary>Adds the sequence number of the oldest segment still needed.</summary>
    public void AddOldest(ulong sequence) => AddNumbers(RecordKind.Oldest, sequence);

    /// <summary>
    /// Adds the sequence number of the oldest needed segment, in a record that pads the batch to <paramref name="length"/> bytes. Returns
    /// false, and adds nothing, if the record does not fit within that length.
    /// </summary>
    public bool TryAddOldest(ulong sequence, int length)
    {
        const int bytes = CommonBytes + sizeof(ulong);
        if (length - Length < bytes)
        {
            return false;
        }

        var record = BeginRecord(RecordKind.Oldest, 0, length - Length);
        record[bytes..].Clear();
        BinaryPrimitives.WriteUInt64LittleEndian(record[16..], sequence);
        RecordHead.WriteChecksum(record);
        return true;
    }

    /// <summary>Adds the segment that follows.</summary>
    public void AddContinues(ulong sequence, ulong generation) => AddNumbers(RecordKind.Continues, sequence, generation);

    /// <summary>Writes the head in front of the records. The returned bytes are valid until the next change.</summary>
    /// <param name="kind">The kind of the batch.</param>
    /// <param name="generation">The segment's generation.</param>
    /// <param name="durable">The offset in the segment below which everything is durable.</param>
    /// <param name="previous">The checksum of the batch before.</param>
    /// <param name="checksum">The checksum of this batch.</param>
    public ReadOnlySpan<byte> Complete(BatchKind kind, ulong generation, ulong durable, uint previous, out uint checksum)
    {
        var header = new BatchHeader(kind, _records, generation, durable, (uint)Length, previous, 0);
        checksum = header.ComputeChecksum(_buffer.AsSpan(BatchHeader.Bytes, Length - BatchHeader.Bytes), verify: false)
            ?? throw new InvalidOperationException("The batch that was built is malformed.");
        (header with { Checksum = checksum }).Write(_buffer);
        return _buffer.AsSpan(0, Length);
    }

    private void AddNumbers(RecordKind kind, params ReadOnlySpan<ulong> numbers)
    {
        var record = BeginRecord(kind, 0, CommonBytes + (numbers.Length * sizeof(ulong)));
        for (var i = 0; i < numbers.Length; i++)
        {
            BinaryPrimitives.WriteUInt64LittleEndian(record[(CommonBytes + (i * sizeof(ulong)))..], numbers[i]);
        }

        RecordHead.WriteChecksum(record);
    }

    // Adds a record of this size, padded to the alignment, and writes its length, kind and number. The caller writes the rest.
    private Span<byte> BeginRecord(RecordKind kind, uint number, int bytes)
    {
        var length = RecordHead.Align(bytes);
        EnsureCapacity(checked(Length + length));
        var record = _buffer.AsSpan(Length, length);
        BinaryPrimitives.WriteInt32LittleEndian(record[4..], length);
        BinaryPrimitives.WriteUInt32LittleEndian(record[8..], (uint)kind);
        BinaryPrimitives.WriteUInt32LittleEndian(record[12..], number);
        Length += length;
        _records++;
        return record;
    }

    private void EnsureCapacity(int bytes)
    {
        if (bytes > _buffer.Length)
        {
            // Reuse the last large buffer if it still exists and is big enough. Otherwise at least double the size.
            var larger = _lastLargeBuffer.TryGetTarget(out var large) && large.Length >= bytes
                ? large
                : new byte[Math.Min(Array.MaxLength, Math.Max(bytes, _buffer.Length * 2L))];
            _buffer.CopyTo(larger, 0);
            _buffer = larger;
        }
    }
}
