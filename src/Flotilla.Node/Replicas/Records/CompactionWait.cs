using Flotilla.Machines.Disk;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Progress;
using Flotilla.Raft;

namespace Flotilla.Node.Replicas.Records;

/// <summary>Holds up the commits of one lane while too many files wait for merges, and tells slow merges from stalled ones.</summary>
/// <remarks>
/// The backlog may stay high for a minute, since a compaction of all files keeps the new ones from being merged. Clients do not wait so
/// long. So a commit goes ahead after a few seconds if some merge advances, until the backlog is full or the disk is nearly low.
/// </remarks>
internal sealed class CompactionWait
{
    /// <summary>The merges, to begin a sentence with.</summary>
    public const string What = "the compaction of the records";

    private const double CheckEveryMs = 1000;

    /// <summary>Less than the usual deadline of a write.</summary>
    private const double GoesAheadAfterMs = 4000;

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(20);

    private volatile Stall? _stall;

    /// <summary>Why the merges for which the lane waits make no progress, or null. Any thread.</summary>
    public Stall? Stall => _stall;

    /// <summary>How long the lane has been waiting; 0 if it does not. Any thread.</summary>
    public double WaitedMs { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>Returns once a commit may follow. Call it in a work item of the lane.</summary>
    /// <param name="disk">The records.</param>
    /// <param name="space">The room on their disk.</param>
    /// <param name="lane">The lane.</param>
    /// <param name="queuedAt">Since when the commit waits, also behind others.</param>
    public async Task WaitAsync(IRecordDisk disk, DiskMonitor space, WorkLane lane, Instant queuedAt)
    {
        if (disk.Backlog == CompactionBacklog.Usual)
        {
            return;
        }

        var beganAt = NodeClock.Now;
        var checkedAt = beganAt;
        var advancedAt = beganAt;
        var bytes = 0L;
        _ = TryMeasure(disk, ref bytes); // Merges advance if this changes.
        while (disk.Backlog != CompactionBacklog.Usual)
        {
            await lane.PauseAsync(Pause);
            WaitedMs = NodeClock.Now.MsSince(beganAt);
            if (NodeClock.Now.MsSince(checkedAt) < CheckEveryMs)
            {
                continue;
            }

            checkedAt = NodeClock.Now;
            var before = bytes;
            var failure = disk.CompactionFailure ?? TryMeasure(disk, ref bytes);
            if (bytes != before)
            {
                advancedAt = checkedAt;
                if (checkedAt.MsSince(queuedAt) >= GoesAheadAfterMs && disk.Backlog == CompactionBacklog.High && !space.IsShort)
                {
                    break;
                }
            }

            _stall = StallOf(failure, checkedAt.MsSince(advancedAt));
        }

        _stall = null;
        WaitedMs = 0;
    }

    private static Stall? StallOf(Exception? failure, double idleMs)
    {
        if (failure is not null)
        {
            return idleMs >= ProgressMonitor.FailsForMs ? Stall.Fails(What, failure) : null;
        }

        return idleMs >= ProgressMonitor.HangsAfterMs ? Stall.Hangs(What) : null;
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
