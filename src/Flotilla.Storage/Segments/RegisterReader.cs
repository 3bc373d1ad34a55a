using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Wire.Log;

namespace Flotilla.Storage.Segments;

/// <summary>The content of one <see cref="Wal.AppendRegisters"/>.</summary>
/// <param name="Number">Its number in its group.</param>
/// <param name="Bytes">The bytes, which the receiver owns.</param>
public readonly record struct RegisterBlob(ulong Number, ReadOnlyMemory<byte> Bytes);

/// <summary>
/// Reads a group's <i>register records</i> (its writes in the modes <c>quorum</c> and <c>async</c>) back from the write-ahead log. A
/// <i>run</i> gives the offset of the first of several consecutive records. The reader scans from there, skips all other log records,
/// and verifies the checksums of the records that it returns.
/// </summary>
internal static class RegisterReader
{
    // The first bytes of a record, which say its length, kind, group and number.
    private const int HeadBytes = 32;

    /// <summary>The records of a run after <paramref name="after"/>, one at a time. The segment must be pinned until the
    /// end.</summary>
    /// <exception cref="WalCorruptException">A record is damaged.</exception>
    public static IEnumerable<RegisterBlob> Read(IDisk disk, GroupId group, RegisterRun run, ulong after)
    {
        using var window = new RecordWindow(run.Segment.File.Handle);
        var offset = run.Offset;
        var next = run.First;
        while (next <= run.Last)
        {
            if (ReadRecord(window, group, offset, next, after) is not { } record)
            {
                throw new WalCorruptException(
                    $"The log is damaged: {disk.PathOf(run.Segment.File.Name)}, offset {offset}: "
                    + $"register records {run.First} to {run.Last} of group {group} don't read back as they were written. "
                    + $"{Rebuilding.Advice}");
            }

            if (record.Content is { } bytes)
            {
                yield return new RegisterBlob(next, bytes);
            }

            if (record.IsExpected)
            {
                next++;
            }

            offset += record.Length;
        }
    }

    // Reads the log record at an offset, which may be of any kind and group. Returns null if it is damaged, or if it is a register
    // record of this group with an unexpected number.
    private static ScannedRecord? ReadRecord(RecordWindow window, GroupId group, long offset, ulong expected, ulong after)
    {
        var head = window.Read(offset, HeadBytes);
        var length = head.Length < RecordHead.MinRecordBytes ? 0 : RecordHead.Length(head);
        if (length == 0)
        {
            return null;
        }

        var reader = new RecordReader(head);
        if (reader.Kind != RecordKind.Registers || !reader.TryReadRegistersHead(out var owner, out var number, out _) || owner != group)
        {
            return new ScannedRecord(length, IsExpected: false, Content: null);
        }

        if (number != expected)
        {
            return null;
        }

        if (number <= after)
        {
            return new ScannedRecord(length, IsExpected: true, Content: null);
        }

        var record = window.Read(offset, length);
        var isIntact = record.Length >= length && RecordHead.Verify(record);
        if (!isIntact || !new RecordReader(record).TryReadRegisters(out var content))
        {
            return null;
        }

        return new ScannedRecord(length, IsExpected: true, content.ToArray());
    }

    /// <summary>A log record that the scan has passed.</summary>
    /// <param name="Length">Its size in the segment.</param>
    /// <param name="IsExpected">It is the next register record of the run, and not a record of another kind or group.</param>
    /// <param name="Content">Its content; null if the record is skipped.</param>
    private readonly record struct ScannedRecord(int Length, bool IsExpected, byte[]? Content);
}
