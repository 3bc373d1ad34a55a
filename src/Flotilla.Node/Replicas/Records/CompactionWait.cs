using Flotilla.Machines.Disk;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Progress;
using Flotilla.Raft;

namespace Flotilla.Node.Replicas.Records;

/// <summary>
/// Backpressure for writes to the record store (RocksDB). Each commit adds a file, so the commits of a worker thread (a lane) wait while
/// too many files await compaction. The class also tells slow compactions from stalled ones.
/// </summary>
/// <remarks>
/// The backlog of files may stay high for a minute, because new files can't be compacted while a compaction of all files runs. Clients do
/// not wait that long. So a commit goes ahead after a few seconds if some compaction is advancing, unless the backlog has reached its
/// maximum or the disk is short of space.
/// </remarks>
internal sealed class CompactionWait
{
    /// <summary>The name of this work, as the subject of a message.</summary>
    public const string What = "the compaction of the records";

    private const double CheckEveryMs = 1000;

    /// <summary>How long a commit waits for compactions that are advancing. Less than the usual deadline of a write.</summary>
    private const double GoesAheadAfterMs = 4000;

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(20);

    private volatile Stall? _stall;

    /// <summary>Why the compactions for which the lane waits make no progress, or null. Any thread.</summary>
    public Stall? Stall => _stall;

    /// <summary>How long the lane has been waiting; 0 if it does not. Any thread.</summary>
    public double WaitedMs { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>Returns once a commit may follow. Call it in a work item of the lane.</summary>
    /// <param name="disk">The records.</param>
    /// <param name="space">The free space on their disk.</param>
    /// <param name="lane">The lane.</param>
    /// <param name="queuedAt">When the commit began to wait, including the time behind other commits.</param>
    public async Task WaitAsync(IRecordDisk disk, DiskMonitor space, WorkLane lane, Instant queuedAt)
    {
        if (disk.Backlog == CompactionBacklog.Usual)
        {
            return;
        }

        var beganAt = NodeClock.Now;
        var checkedAt = beganAt;
        var advancedAt = beganAt;
        var fileBytes = 0L; // The size of the store's files. Any change shows that a compaction is advancing.
        _ = TryMeasure(disk, ref fileBytes);
        while (disk.Backlog != CompactionBacklog.Usual)
        {
            await lane.PauseAsync(Pause);
            WaitedMs = NodeClock.Now.MsSince(beganAt);
            if (NodeClock.Now.MsSince(checkedAt) < CheckEveryMs)
            {
                continue;
            }

            checkedAt = NodeClock.Now;
            var fileBytesBefore = fileBytes;
            var failure = disk.CompactionFailure ?? TryMeasure(disk, ref fileBytes);
            if (fileBytes != fileBytesBefore)
            {
                advancedAt = checkedAt;
                var hasWaitedLong = checkedAt.MsSince(queuedAt) >= GoesAheadAfterMs;
                if (hasWaitedLong && CanTakeAnotherFile(disk, space))
                {
                    break;
                }
            }

            _stall = StallOf(failure, checkedAt.MsSince(advancedAt));
        }

        _stall = null;
        WaitedMs = 0;
    }

    // A backlog that is high has not reached its maximum yet.
    private static bool CanTakeAnotherFile(IRecordDisk disk, DiskMonitor space) => disk.Backlog == CompactionBacklog.High && !space.IsShort;

    private static Stall? StallOf(Exception? failure, double idleMs)
    {
        if (failure is not null)
        {
            return idleMs >= ProgressMonitor.FailsForMs ? Stall.Fails(What, failure) : null;
        }

        return idleMs >= ProgressMonitor.HangsAfterMs ? Stall.Hangs(What) : null;
    }

    /// <summary>Updates the size of the store's files. Returns null on success, and otherwise the transient failure.</summary>
    private static Exception? TryMeasure(IRecordDisk disk, ref long fileBytes)
    {
        try
        {
            fileBytes = disk.MeasureFiles();
            return null;
        }
        catch (Exception e) when (Obstacles.MayPass(e))
        {
            return e;
        }
    }
}
