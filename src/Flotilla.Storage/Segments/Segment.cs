using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Wire.Log;

namespace Flotilla.Storage.Segments;

/// <summary>
/// A file of the write-ahead log. Files are reused for later segments, so the number in the name says nothing about the position in the
/// log. Only the file's header does.
/// </summary>
internal sealed record SegmentFile(string Name, IDiskFile Handle)
{
    private const string Extension = ".wal";
    private const int Digits = 8;

    /// <summary>The name of the file with this number.</summary>
    public static string NameOf(int number) => $"{number:00000000}{Extension}";

    /// <summary>The number in a file's name; 0 if it is not the name of a segment file.</summary>
    public static int NumberOf(string name)
    {
        if (name.Length != Digits + Extension.Length || !name.EndsWith(Extension, StringComparison.Ordinal))
        {
            return 0;
        }

        return int.TryParse(name.AsSpan(0, Digits), System.Globalization.NumberStyles.None, null, out var number) ? number : 0;
    }
}

/// <summary>
/// One segment of the write-ahead log. Its file can be recycled once no <see cref="Run"/> refers to it or to an older segment, and no
/// reader has pinned it. The lock of <see cref="GroupIndex"/> protects <see cref="LiveRuns"/> and new pins. Releasing a pin needs no
/// lock.
/// </summary>
internal sealed class Segment(SegmentFile file, SegmentHeader header)
{
    private int _pins;

    /// <summary>The file that holds it.</summary>
    public SegmentFile File { get; } = file;

    /// <summary>The segment's header.</summary>
    public SegmentHeader Header { get; } = header;

    /// <summary>The segment's sequence number in the log.</summary>
    public ulong Sequence => Header.Sequence;

    /// <summary>The number of runs in it with entries that are still needed.</summary>
    public int LiveRuns { get; set; }

    /// <summary>Whether a reader uses the segment.</summary>
    public bool IsPinned => Volatile.Read(ref _pins) > 0;

    /// <summary>Starts reading. The file is not recycled before <see cref="Unpin"/>.</summary>
    public void Pin() => Interlocked.Increment(ref _pins);

    /// <summary>Ends reading.</summary>
    public void Unpin() => Interlocked.Decrement(ref _pins);
}

/// <summary>
/// Consecutive entries of one group in one segment, from the record at <paramref name="Offset"/> on. Records of other groups may
/// lie between them. <paramref name="BytesBefore"/> is the size of the group's earlier records.
/// </summary>
internal readonly record struct Run(LogIndex First, LogIndex Last, Segment Segment, long Offset, long BytesBefore);
