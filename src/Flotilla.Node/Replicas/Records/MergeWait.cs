using Flotilla.Machines.Disk;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Progress;

namespace Flotilla.Node.Replicas.Records;

/// <summary>Holds up the commits of one lane while too many files wait for merges, and tells slow merges from stalled ones.</summary>
internal sealed class MergeWait
{
    /// <summary>The merges, to begin a sentence with.</summary>
    public const string What = "the compaction of the records";

    private const double CheckEveryMs = 1000;

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(20);

    private volatile Stall? _stall;

    /// <summary>Why the merges for which the lane waits make no progress, or null. Any thread.</summary>
    public Stall? Stall => _stall;

    /// <summary>Returns once a commit may follow. Call it in a work item of the lane.</summary>
    public async Task WaitAsync(IRecordDisk disk, WorkLane lane)
    {
        var checkedAt = NodeClock.Now;
        var advancedAt = checkedAt;
        var bytes = 0L;
        while (disk.IsBehind)
        {
            await lane.PauseAsync(Pause);
            if (NodeClock.Now.MsSince(checkedAt) < CheckEveryMs)
            {
                continue;
            }

            checkedAt = NodeClock.Now;
            var before = bytes;
            var failure = disk.MergeFailure ?? TryMeasure(disk, ref bytes);
            if (bytes != before)
            {
                advancedAt = checkedAt;
            }

            _stall = StallOf(failure, checkedAt.MsSince(advancedAt));
        }

        _stall = null;
    }

    private static Stall? StallOf(Exception? failure, double idleMs)
    {
        if (failure is not null)
        {
            return idleMs >= ProgressWatch.FailsForMs ? Stall.Fails(What, failure) : null;
        }

        return idleMs >= ProgressWatch.HangsAfterMs ? Stall.Hangs(What) : null;
    }

    private static Exception? TryMeasure(IRecordDisk disk, ref long bytes)
    {
        try
        {
            bytes = disk.MeasureFiles();
            return null;
        }
        catch (Exception e) when (Obstacles.MayPass(e))
        {
            return e;
        }
    }
}
