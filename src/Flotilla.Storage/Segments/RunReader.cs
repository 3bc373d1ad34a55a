using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Wire.Log;

namespace Flotilla.Storage.Segments;

/// <summary>
/// Reads the Raft entries of one <see cref="Run"/> from the write-ahead log. A run gives only the offset of the first log record with
/// consecutive entries of a group. The reader scans from there, skips all other records, and verifies the checksums of the records
/// whose entries it returns.
/// </summary>
internal readonly ref struct RunReader
{
    // The bytes of a record before its first entry. They say which group and which entries the record holds.
    private const int RecordPeekBytes = 40;

    // The kind and the length that precede each entry's payload.
    private const int EntryHeadBytes = 5;

    private readonly IDisk _disk;
    private readonly GroupId _group;
    private readonly Run _run;
    private readonly RecordWindow _window;

    internal RunReader(IDisk disk, GroupId group, in Run run)
    {
        _disk = disk;
        _group = group;
        _run = run;
        _window = new RecordWindow(run.Segment.File.Handle);
    }

    /// <summary>
    /// Reads the entries of the run from <paramref name="from"/> through <paramref name="through"/>, while
    /// <paramref name="budget"/> lasts, and reduces the budget by their cost (about their size in bytes). Returns the index after the last
    /// entry. <paramref name="initialCount"/> is the length of the list before the caller's first run. While nothing has been added since,
    /// one entry is added whatever it costs, so that every read makes progress.
    /// </summary>
    public LogIndex Read(LogIndex from, LogIndex through, ref long budget, List<Entry> into, int initialCount)
    {
        through = LogIndex.Min(through, _run.Last);
        var expectedFirst = _run.First; // The index with which the group's next record must begin.
        var offset = _run.Offset;
        while (expectedFirst <= through && budget > 0)
        {
            var head = _window.Read(offset, RecordPeekBytes);
            var length = head.Length < RecordHead.MinRecordBytes ? 0 : RecordHead.Length(head);
            if (length == 0)
            {
                throw Damaged(offset);
            }

            var reader = new RecordReader(head);
            if (reader.Kind != RecordKind.Entries
                || !reader.TryReadEntriesHead(out var group, out var first, out var term, out var count)
                || group != _group)
            {
                offset += length; // The record is of another kind or group.
                continue;
            }

            if (first != expectedFirst)
            {
                throw Damaged(offset);
            }

            var afterRecord = first + (ulong)count;
            var hasRequestedEntries = afterRecord > from;
            if (hasRequestedEntries)
            {
                var record = _window.Read(offset, length);
                if (record.Length < length || !RecordHead.Verify(record))
                {
                    throw Damaged(offset);
                }

                var nextUnread = CopyEntries(record, first, term, from, through, ref budget, into, initialCount);
                if (nextUnread < LogIndex.Min(afterRecord, through.Next))
                {
                    return nextUnread; // The budget ran out within this record.
                }

                from = nextUnread;
            }

            expectedFirst = afterRecord;
            offset += length;
        }

        return from;
    }

    /// <summary>Returns the buffer to the pool.</summary>
    public void Dispose() => _window.Dispose();

    // Adds the requested entries of one record to the list, and returns the index after the last one that was added.
    private static LogIndex CopyEntries(
        ReadOnlySpan<byte> record,
        LogIndex first,
        Term term,
        LogIndex from,
        LogIndex through,
        ref long budget,
        List<Entry> into,
        int initialCount)
    {
        // Skip the entries before the requested range.
        var index = first;
        var cursor = new RecordReader(record).Entries;
        while (index < from && cursor.TryNext())
        {
            index = index.Next;
        }

        // Count the entries that fit into the budget. The very first entry of a read is always taken.
        var begin = cursor.Offset;
        var end = begin;
        var lookahead = cursor;
        var taken = 0;
        while (index + (ulong)taken <= through && lookahead.TryNext())
        {
            long cost = default(Entry).Cost + lookahead.Payload.Length;
            var isFirstOfRead = into.Count + taken <= initialCount;
            if (cost > budget && !isFirstOfRead)
            {
                budget = 0;
                break;
            }

            budget -= cost;
            end = lookahead.Offset;
            taken++;
        }

        // Copy the bytes of these entries once. Their payloads are slices of this copy.
        var copy = record[(RecordPeekBytes + begin)..(RecordPeekBytes + end)].ToArray();
        var offsetInCopy = 0;
        for (var i = 0; i < taken; i++)
        {
            _ = cursor.TryNext();
            var payload = copy.AsMemory(offsetInCopy + EntryHeadBytes, cursor.Payload.Length);
            into.Add(new Entry(index, term, cursor.Kind, payload));
            offsetInCopy += EntryHeadBytes + payload.Length;
            index = index.Next;
        }

        return index;
    }

    private WalCorruptException Damaged(long offset) =>
        new($"The log is damaged: {_disk.PathOf(_run.Segment.File.Name)}, offset {offset}: "
            + $"entries {_run.First} to {_run.Last} of group {_group} don't read back as they were written. "
            + Rebuilding.Advice);
}
