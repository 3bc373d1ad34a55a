using Flotilla.Raft;
using Flotilla.Storage;
using Flotilla.Storage.Segments;

namespace Flotilla.Node.Replicas.Disk;

/// <summary>
/// Frees the oldest segment file of the write-ahead log, which all Raft groups share. It asks the groups that still need the segment, one
/// at a time as <see cref="LogUpkeep"/> decides. A group either takes a snapshot, which other threads write, or has its old entries copied
/// to the end of the log. The thread pool reads those entries, for one group at a time.
/// </summary>
/// <param name="wal">The log.</param>
/// <param name="upkeep">Decides which group frees old segments, and when.</param>
/// <param name="submit">Gives the log's writer a batch.</param>
/// <param name="fail">Stops the writes and terminates the node.</param>
internal sealed class SegmentReclaimer(Wal wal, LogUpkeep upkeep, Action<WalJob> submit, Action<Exception> fail)
{
    private volatile bool _isTooLong;
    private long _longestBytes;
    private long _nextCheckAtBytes;
    private volatile bool _isReadingForCopy;

    /// <summary>The log is longer than <see cref="LogUpkeep.TargetBytes"/>. Any thread.</summary>
    public bool IsTooLong => _isTooLong;

    /// <summary>How much a new log still grows until its segments are reused. Any thread.</summary>
    public long GrowthBytes { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>Reports that a group can't free its entries yet. Any thread.</summary>
    public void Refuse(GroupId group)
    {
        var job = WalJob.Rent();
        job.Refusals.Add(group);
        submit(job);
    }

    /// <summary>
    /// Takes a step to shrink the log to its target length. Writes usually drive that, but a node that is out of space has none. Any
    /// thread.
    /// </summary>
    public void Shorten()
    {
        var job = WalJob.Rent();
        job.Shortens = true;
        submit(job);
    }

    /// <summary>Asks the next group to free the oldest segment, if that is due. Called after a batch, on the writing thread.</summary>
    /// <param name="relief">The callbacks that pass the request to the group's replica.</param>
    /// <param name="shortens">The batch includes a request of <see cref="Shorten"/>, because the disk needs space.</param>
    public void Relieve(WalRelief relief, bool shortens)
    {
        var length = wal.LengthBytes;
        var written = wal.WrittenBytes;
        var groups = wal.GroupCount;
        var isUrgent = shortens && length > upkeep.TargetBytes(groups);
        if (written < _nextCheckAtBytes && !isUrgent)
        {
            return;
        }

        _nextCheckAtBytes = written + LogUpkeep.MinSpacingBytes;
        _isTooLong = length > upkeep.TargetBytes(groups);
        _longestBytes = Math.Max(_longestBytes, length);

        // Segments are freed from half of the target length on, so a new log grows at least that far.
        GrowthBytes = Math.Max(0, (upkeep.TargetBytes(groups) / 2) - _longestBytes);
        if (_isReadingForCopy)
        {
            return;
        }

        if (!isUrgent && !upkeep.IsDue(length, written, groups))
        {
            return;
        }

        var pins = wal.OldestPins();
        var bytesUntilTarget = upkeep.TargetBytes(groups) - length;
        if (upkeep.Next(pins, bytesUntilTarget, written, relief.IsWriting(), NodeClock.Now) is { } next)
        {
            FreeOldestSegment(next.Pin, next.How, relief, isUrgent);
        }
    }

    /// <summary>Makes one group stop needing the oldest segment. Its pin says which of the group's data is there.</summary>
    private void FreeOldestSegment(SegmentPin pin, Relief how, WalRelief relief, bool isUrgent)
    {
        // Copying first makes the log longer, so it is not done when space is urgently needed.
        if (how == Relief.Rewrite && !isUrgent)
        {
            if (wal.Keep(pin.Group) is { } kept)
            {
                _isReadingForCopy = true;
                Machine.Current.Pool.Post(() => ReadForCopy(kept));
            }

            return;
        }

        // Writes of the modes quorum and async (registers) are released by a checkpoint, and Raft entries by a snapshot.
        if (pin.Registers > 0)
        {
            relief.RequestCheckpoint(pin.Group);
        }

        if (pin.Through > LogIndex.Zero)
        {
            // The group must free its entries in the oldest segment. If it can, it should free those in the older half of the log too.
            var wantedThrough = LogIndex.Max(pin.Through, wal.LastInOlderHalf(pin.Group));
            relief.LetGo(pin.Group, pin.Through, wantedThrough);
        }
    }

    /// <summary>Appends the old entries that a batch copies, and records its refusals. Called on the writing thread.</summary>
    public void HandleCopiesAndRefusals(WalJob job)
    {
        foreach (var kept in job.Rewrites)
        {
            if (!wal.Rewrite(kept))
            {
                upkeep.Missed(kept.Group);
            }
        }

        foreach (var group in job.Refusals)
        {
            upkeep.Refused(group);
        }
    }

    private void ReadForCopy(KeptEntries kept)
    {
        try
        {
            _ = wal.Read(kept); // The entries are read into kept. If that fails, Wal.Rewrite later returns false.
            var job = WalJob.Rent();
            job.Rewrites.Add(kept);
            submit(job);
        }
        catch (ObjectDisposedException)
        {
            // The node is stopping.
        }
        catch (Exception e)
        {
            fail(new NodeFailedException($"Old entries could not be read back from the write-ahead log: {e.Message}", e));
        }
        finally
        {
            _isReadingForCopy = false;
        }
    }
}
