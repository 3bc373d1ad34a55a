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
    private const int HeadBytes = 32;

    /// <summary>The records of a run after <paramref name="after"/>, one at a time. The segment must be pinned until the
    /// end.</summary>
    /// <exception cref="WalCorruptException">A record is damaged.</exception>
    public static IEnumerable<RegisterBlob> Read(IDisk disk, GroupId group, RegisterRun run, ulong after)
    {
        using var window = new RecordWindow(run.Segment.Slot.File);
        var offset = run.Offset;
        for (var next = run.First; next <= run.Last;)
        {
            if (!TryRead(window, group, offset, next, after, out var length, out var isNext, out var bytes))
            {
                throw new WalCorruptException(
                    $"The log is damaged: {disk.PathOf(run.Segment.Slot.Name)}, offset {offset}: "
                    + $"register records {run.First} to {run.Last} of group {group} don't read back as they were written. "
                    + $"{Rebuilding.Advice}");
            }

            if (bytes is not null)
            {
                yield return new RegisterBlob(next, bytes);
            }

            if (isNext)
            {
                next++;
            }

            offset += length;
        }
    }

    // Reads the log record at an offset, which may be of any kind and group. Returns false if it is damaged, or if it is a register
    // record of this group with an unexpected number. Sets isNext if it is the expected record, and bytes only if its number is also
    // above "after".
    private static bool TryRead(
        RecordWindow window,
        GroupId group,
        long offset,
        ulong next,
        ulong after,
        out int length,
        out bool isNext,
        out byte[]? bytes)
    {
        bytes = null;
        isNext = false;
        var head = window.Read(offset, HeadBytes);
        length = head.Length < RecordHead.MinRecordBytes ? 0 : RecordHead.Length(head);
        if (length == 0)
        {
            return false;
        }

        var reader = new RecordReader(head);
        if (reader.Kind != RecordKind.Registers || !reader.TryReadRegistersHead(out var owner, out var number, out _) || owner != group)
        {
            return true;
        }

        isNext = number == next;
        if (!isNext || number <= after)
        {
            return isNext;
        }

        var record = window.Read(offset, length);
        if (record.Length < length || !RecordHead.Verify(record) || !new RecordReader(record).TryReadRegisters(out var found))
        {
            return false;
        }

        bytes = found.ToArray();
        return true;
    }
}
