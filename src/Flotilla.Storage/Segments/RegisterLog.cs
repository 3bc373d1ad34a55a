namespace Flotilla.Storage.Segments;

/// <summary>
/// Consecutive register records of one group in one segment, from <paramref name="Offset"/> on. Other records may lie between
/// them. <paramref name="BytesBefore"/> is the size of the group's earlier register records.
/// </summary>
internal readonly record struct RegisterRun(ulong First, ulong Last, Segment Segment, long Offset, long BytesBefore);

/// <summary>
/// The in-memory index of one group's <i>register records</i>: the records in the write-ahead log that hold the writes of the modes
/// <c>quorum</c> and <c>async</c>. They are numbered from 1. The index covers those that are durable and still needed, with one
/// <see cref="RegisterRun"/> for about every <see cref="GroupLog.RunBytes"/>. Protected by the lock of <see cref="GroupIndex"/>.
/// </summary>
internal sealed class RegisterLog
{
    private readonly List<RegisterRun> _runs = [];
    private long _addedBytes; // The size of all records that were added. The BytesBefore of a run is an earlier value of this sum.

    /// <summary>The number of the last record; 0 if there never was one.</summary>
    public ulong Last { get; private set; }

    /// <summary>Records up to here are no longer needed.</summary>
    public ulong Released { get; private set; }

    /// <summary>The approximate size of the records that are still needed, accurate to one run.</summary>
    public long Bytes => _runs.Count > 0 ? _addedBytes - _runs[0].BytesBefore : 0;

    /// <summary>The first run, in the oldest segment that is needed; null if there is none.</summary>
    public RegisterRun? FirstRun => _runs.Count > 0 ? _runs[0] : null;

    /// <summary>The runs, in order.</summary>
    public IReadOnlyList<RegisterRun> Runs => _runs;

    /// <summary>The first record that is still there; <c>Last + 1</c> if there is none.</summary>
    public ulong FirstKept => _runs.Count > 0 ? Math.Max(_runs[0].First, Released + 1) : Last + 1;

    /// <summary>Sets the numbers of a group whose records were in recycled segments.</summary>
    public void BeginAt(ulong released, ulong last) => (Released, Last) = (released, last);

    /// <summary>Adds the next record after <see cref="Last"/>, which is durable now.</summary>
    public void Publish(ulong number, Segment segment, long offset, int bytes)
    {
        if (CanExtendLastRun(segment, offset))
        {
            _runs[^1] = _runs[^1] with { Last = number };
        }
        else
        {
            _runs.Add(new RegisterRun(number, number, segment, offset, _addedBytes));
            segment.LiveRuns++;
        }

        _addedBytes += bytes;
        Last = number;
    }

    /// <summary>Records up to <paramref name="through"/> are no longer needed.</summary>
    public void Release(ulong through)
    {
        Released = Math.Max(Released, through);
        var releasedRuns = 0;
        while (releasedRuns < _runs.Count && _runs[releasedRuns].Last <= Released)
        {
            _runs[releasedRuns].Segment.LiveRuns--;
            releasedRuns++;
        }

        _runs.RemoveRange(0, releasedRuns);
    }

    /// <summary>Removes everything, so that the group needs no segment any more.</summary>
    public void Forget()
    {
        Release(Last);
        (Last, Released) = (0, 0);
    }

    /// <summary>The last record in <paramref name="segment"/>; 0 if there is none.</summary>
    public ulong LastIn(Segment segment) => _runs.FindLast(run => run.Segment == segment).Last;

    private bool CanExtendLastRun(Segment segment, long offset) =>
        _runs.Count > 0 && _runs[^1].Segment == segment && offset - _runs[^1].Offset < GroupLog.RunBytes;
}
