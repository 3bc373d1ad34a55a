using Flotilla.Raft;
using Flotilla.Wire.Log;

namespace Flotilla.Storage.Segments;

/// <summary>
/// Rebuilds the in-memory index of all Raft groups on startup, by applying the batches of the write-ahead log in order.
/// <para>Each method returns null on success, or else a description of the problem. The batches have passed their checksums, so a
/// problem means a bug, or corruption from before the checksum was calculated.</para>
/// <para>The log is a series of <i>segment</i> files, and a <i>batch</i> is the records of one write. Entries are <i>released</i> when
/// their group no longer needs them. <i>Register records</i> hold the writes of the modes <c>quorum</c> and <c>async</c>, which bypass
/// Raft, and are numbered separately from the entries.</para>
/// </summary>
internal sealed class LogReplay
{
    private readonly Dictionary<GroupId, GroupLog> _groups = [];
    private bool _isPastFirstBatch;

    /// <summary>The groups found.</summary>
    public Dictionary<GroupId, GroupLog> Groups => _groups;

    /// <summary>The oldest segment that is still needed, according to the batches. The highest value counts.</summary>
    public ulong Oldest { get; private set; } = 1;

    /// <summary>
    /// If the last batch was a seal (which ends a segment), the sequence number of the segment that must follow. Otherwise 0.
    /// </summary>
    public ulong SealedTo { get; private set; }

    /// <summary>Applies a batch. Returns null, or a description of the problem.</summary>
    public string? Apply(Segment segment, long offset, in BatchHeader header, ReadOnlySpan<byte> records)
    {
        SealedTo = 0;
        var recordOffset = offset + BatchHeader.Bytes;
        while (RecordHead.TryTake(ref records, out var record))
        {
            if (ApplyRecord(segment, recordOffset, header.Kind, record) is { } problem)
            {
                return $"{problem} (record at offset {recordOffset})";
            }

            recordOffset += record.Length;
        }

        _isPastFirstBatch = true;
        return null;
    }

    /// <summary>
    /// Checks at the end whether all entries that are not released were found. Returns null, or a description of those that are
    /// missing.
    /// </summary>
    public string? Check()
    {
        foreach (var group in _groups.Values)
        {
            if (group.FirstReadable > group.Released.Next)
            {
                return $"entries {group.Released.Next} to {group.FirstReadable.Previous} of group {group.Id} are missing";
            }

            if (group.Registers.FirstKept > group.Registers.Released + 1)
            {
                return $"register records {group.Registers.Released + 1} to {group.Registers.FirstKept - 1} "
                    + $"of group {group.Id} are missing";
            }
        }

        return null;
    }

    private string? ApplyRecord(Segment segment, long at, BatchKind kind, ReadOnlySpan<byte> record)
    {
        // A record that is malformed, or in a kind of batch where it does not belong, fails its guard and reaches the default case.
        var reader = new RecordReader(record);
        switch (reader.Kind)
        {
            case RecordKind.Entries when kind == BatchKind.Data:
                return ApplyEntries(segment, at, reader, record.Length);

            case RecordKind.HardState when reader.TryReadHardState(out var group, out var state):
                GroupOf(group).HardState = state;
                Replayed(group).Commit(state.Commit);
                return null;

            case RecordKind.Identity when reader.TryReadIdentity(out var group, out var identity):
                GroupOf(group).Identity = identity;
                return null;

            case RecordKind.Released when reader.TryReadReleased(out var group, out var through):
                GroupOf(group).Release(through);
                Replayed(group).Release(through.Index);
                return null;

            case RecordKind.Reset when kind == BatchKind.Data && reader.TryReadReset(out var group, out var to):
                return ApplyReset(GroupOf(group), to);

            case RecordKind.Forgotten when kind == BatchKind.Data && reader.TryReadForgotten(out var group):
                GroupOf(group).Forget();
                _groups.Remove(group);
                return null;

            case RecordKind.Registers when kind == BatchKind.Data:
                return ApplyRegisters(segment, at, reader, record.Length);

            case RecordKind.RegistersReleased when reader.TryReadRegistersReleased(out var group, out var through, out var last):
                return ApplyRegistersReleased(GroupOf(group), through, last);

            case RecordKind.Last when kind == BatchKind.Head && reader.TryReadLast(out var group, out var index, out var term):
                return ApplyLast(GroupOf(group), index, term);

            case RecordKind.Oldest when reader.TryReadOldest(out var sequence):
                Oldest = Math.Max(Oldest, sequence);
                return sequence <= segment.Sequence ? null : "it calls a later segment the oldest";

            case RecordKind.Continues when kind == BatchKind.Seal && reader.TryReadContinues(out var sequence, out _):
                SealedTo = sequence;
                return null;

            default:
                return $"a record of kind {(byte)reader.Kind} can't be read: was this log written by a newer version?";
        }
    }

    private string? ApplyEntries(Segment segment, long at, RecordReader reader, int bytes)
    {
        if (!reader.TryReadEntriesHead(out var id, out var first, out var term, out var count))
        {
            return "a record of entries has a malformed head";
        }

        var group = GroupOf(id);
        if (first > group.Last.Next || first <= group.Released)
        {
            return $"entries {first} to {first + (ulong)(count - 1)} of group {id} don't continue its log, "
                + $"which ends at {group.Last} and is released up to {group.Released}";
        }

        var cursor = reader.Entries;
        var replayed = Replayed(id);
        replayed.Truncate(first);
        for (var index = first; cursor.TryNext(); index = index.Next)
        {
            replayed.Add(index, term, cursor.Kind, cursor.Payload);
        }

        if (cursor.Left > 0)
        {
            return "a record of entries is shorter than its entries";
        }

        group.Publish(first, count, term, segment, at, bytes);
        return null;
    }

    private string? ApplyReset(GroupLog group, LogBase to)
    {
        if (to.Index < group.Released)
        {
            return $"the log of group {group.Id} is reset to {to}, but was released up to {group.Released}";
        }

        group.Reset(to);
        Replayed(group.Id).Reset();
        return null;
    }

    // The first batch of the oldest segment says where each log ended at that time. In later segments this must match the entries
    // that were read.
    private string? ApplyLast(GroupLog group, LogIndex index, Term term)
    {
        if (!_isPastFirstBatch)
        {
            group.BeginAt(index, term);
            return null;
        }

        if (group.Last != index || group.LastTerm != term)
        {
            return $"the log of group {group.Id} ends at {group.Last}/{group.LastTerm}, "
                + $"but this segment was begun when it ended at {index}/{term}";
        }

        return null;
    }

    private string? ApplyRegisters(Segment segment, long at, RecordReader reader, int bytes)
    {
        if (!reader.TryReadRegistersHead(out var id, out var number, out _) || !reader.TryReadRegisters(out _))
        {
            return "a register record is malformed";
        }

        var registers = GroupOf(id).Registers;
        if (number != registers.Last + 1)
        {
            return $"register record {number} of group {id} does not follow its last one, {registers.Last}";
        }

        registers.Publish(number, segment, at, bytes);
        return null;
    }

    // As in ApplyLast, the first batch sets the initial numbers, and later records must match what was read.
    private string? ApplyRegistersReleased(GroupLog group, ulong through, ulong last)
    {
        if (!_isPastFirstBatch)
        {
            group.Registers.BeginAt(through, last);
            return null;
        }

        if (group.Registers.Last != last)
        {
            return $"the last register record of group {group.Id} is {group.Registers.Last}, but it was {last} when this was written";
        }

        group.Registers.Release(through);
        return null;
    }

    private RecoveredEntries Replayed(GroupId id) => GroupOf(id).Replayed!;

    private GroupLog GroupOf(GroupId id)
    {
        if (!_groups.TryGetValue(id, out var group))
        {
            group = new GroupLog(id) { Replayed = new RecoveredEntries() };
            _groups.Add(id, group);
        }

        return group;
    }
}
