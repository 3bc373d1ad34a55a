using Flotilla.Node.Replicas.Loops;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Saving;

namespace Flotilla.Node.Replicas.Records;

/// <summary>
/// Limits the memory for the changed records of one loop's replicas, which wait until a checkpoint writes them to the disk. As the changes
/// grow, checkpoints become due, then writes are throttled, and finally they are held up.
/// <para>The replicas' checkpoints begin together, so that they make one large file. A replica with few changes is neither asked for a
/// checkpoint nor held up. Only for the loop's thread.</para>
/// </summary>
internal sealed class UnwrittenChanges
{
    /// <summary>The unwritten changes may reach this many times the size at which a checkpoint is due.</summary>
    public const int MaxCheckpoints = 3;

    /// <summary>
    /// The usual file size of a checkpoint. Larger ones need less compaction, but more records must be read from the disk after a crash.
    /// </summary>
    private const long UsualFileBytes = 48 << 20;

    /// <summary>The rate at which changes may grow when a wait for compactions begins.</summary>
    private const double FirstBytesPerMs = 10 << 10;

    private readonly Dictionary<HostedReplica, Backlog> _backlogs = [];
    private Backlog _total;
    private long _bytesBeforeWait;
    private double _withheldBytes;

    /// <summary>The size of changes at which checkpoints are due because the disk has no space for larger files.</summary>
    public long DiskBytes { get; set; } = long.MaxValue;

    /// <summary>The size of changes at which checkpoints are due at the latest.</summary>
    public long MemoryBytes { get; set; }

    /// <summary>Whether checkpoints should begin: none is running, and the changes have reached their limit or fill a file.</summary>
    public bool AreDue => _total.RunningCheckpoints == 0 && (_total.Bytes >= MaxDueBytes || FillsFile);

    /// <summary>Whether a replica will begin a checkpoint once it has applied its present log entry.</summary>
    public bool HasDeferredCheckpoints => _total.DeferredCheckpoints > 0;

    // Each checkpoint also writes its head, whatever has changed. So a large head must be matched by more changes.
    private bool FillsFile => _total.FileBytes >= UsualFileBytes + _total.HeadBytes;

    private long MaxDueBytes => Math.Min(MemoryBytes, DiskBytes);

    /// <summary>The size of changes at which new writes are held up: half a checkpoint below the limit.</summary>
    private double WritableBytes => (MaxCheckpoints - 0.5) * MaxDueBytes;

    /// <summary>Updates the totals with a replica's present backlog. Call it after the replica's inputs, and after its flush.</summary>
    public void Note(HostedReplica hosted)
    {
        var backlog = hosted.IsGone ? default : Backlog.Of(hosted.Replica);
        _total = _total.Replace(_backlogs.GetValueOrDefault(hosted), backlog);
        if (hosted.IsGone)
        {
            _backlogs.Remove(hosted);
        }
        else
        {
            _backlogs[hosted] = backlog;
        }
    }

    /// <summary>
    /// Releases the capacity for changes more and more slowly while a checkpoint waits for compactions. A large compaction takes longer
    /// than a client waits, so if writes used up the capacity at once, later ones would be refused.
    /// </summary>
    public void Throttle(double waitedForCompactionsMs)
    {
        if (waitedForCompactionsMs == 0)
        {
            _bytesBeforeWait = _total.Bytes;
            _withheldBytes = 0;
            return;
        }

        // At first all remaining capacity is withheld. The withheld part then shrinks along a hyperbola, which never reaches zero.
        var remainingBytes = Math.Max(0, WritableBytes - _bytesBeforeWait);
        _withheldBytes = remainingBytes * remainingBytes / (remainingBytes + (FirstBytesPerMs * waitedForCompactionsMs));
    }

    /// <summary>What a replica should do in its next flush.</summary>
    public CheckpointLag LagOf(HostedReplica hosted)
    {
        // Few means at most a quarter of the mean of all replicas.
        var hasFewChanges = 4 * _backlogs.Count * hosted.Replica.Cache!.UnwrittenBytes <= _total.Bytes;
        if (hasFewChanges)
        {
            return CheckpointLag.None;
        }

        if (_total.Bytes >= WritableBytes)
        {
            // New writes must wait. At the hard limit, even the entries that are already committed must wait to be applied.
            var isAtHardLimit = _total.Bytes >= MaxCheckpoints * MemoryBytes;
            return isAtHardLimit ? CheckpointLag.HoldsEntries : CheckpointLag.HoldsWrites;
        }

        if (AreDue)
        {
            return CheckpointLag.Due;
        }

        return _total.Bytes >= WritableBytes - _withheldBytes ? CheckpointLag.Throttled : CheckpointLag.None;
    }

    /// <summary>What one replica has yet to write, or all together.</summary>
    /// <param name="Bytes">The memory of the changes.</param>
    /// <param name="FileBytes">About what a checkpoint writes of them.</param>
    /// <param name="HeadBytes">The size of a checkpoint's head: the replica's state apart from its records.</param>
    /// <param name="RunningCheckpoints">The checkpoints under way.</param>
    /// <param name="DeferredCheckpoints">The checkpoints that wait for the end of a log entry.</param>
    private readonly record struct Backlog(long Bytes, long FileBytes, long HeadBytes, int RunningCheckpoints, int DeferredCheckpoints)
    {
        public static Backlog Of(Replica replica) => new(
            replica.Cache!.UnwrittenBytes,
            replica.Cache.FileBytes,
            replica.Saves.HeadBytes,
            replica.Saves.WritesCheckpoint ? 1 : 0,
            replica.Saves.HasDeferredCheckpoint ? 1 : 0);

        public Backlog Replace(Backlog old, Backlog next) => new(
            Bytes - old.Bytes + next.Bytes,
            FileBytes - old.FileBytes + next.FileBytes,
            HeadBytes - old.HeadBytes + next.HeadBytes,
            RunningCheckpoints - old.RunningCheckpoints + next.RunningCheckpoints,
            DeferredCheckpoints - old.DeferredCheckpoints + next.DeferredCheckpoints);
    }
}
