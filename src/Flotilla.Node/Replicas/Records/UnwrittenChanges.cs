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
/// <param name="memoryBytes">Checkpoints are due at this size at the latest.</param>
internal sealed class UnwrittenChanges(long memoryBytes)
{
    /// <summary>The unwritten changes may reach this many times the size at which a checkpoint is due.</summary>
    public const int MaxCheckpoints = 3;

    /// <summary>
    /// The usual file size of a checkpoint. Larger ones need less compaction, but more records must be read from the disk after a crash.
    /// </summary>
    private const long UsualFileBytes = 48 << 20;

    /// <summary>The rate at which changes may grow when a wait for compactions begins.</summary>
    private const double FirstBytesPerMs = 10 << 10;

    private readonly Dictionary<HostedReplica, Backlog> _noted = [];
    private Backlog _sum;
    private long _bytesBeforeWait;
    private double _withheldBytes;

    /// <summary>The size of changes at which checkpoints are due because the disk has no space for larger files.</summary>
    public long DiskBytes { get; set; } = long.MaxValue;

    /// <summary>Whether checkpoints should begin.</summary>
    public bool AreDue => _sum.Writes == 0 && (_sum.Bytes >= MaxDueBytes || _sum.FileBytes >= UsualFileBytes + _sum.HeadBytes);

    private long MaxDueBytes => Math.Min(memoryBytes, DiskBytes);

    /// <summary>The size of changes at which new writes are held up: half a checkpoint below the limit.</summary>
    private double WritableBytes => (MaxCheckpoints - 0.5) * MaxDueBytes;

    /// <summary>A replica had an input or a flush.</summary>
    public void Note(HostedReplica hosted)
    {
        var backlog = hosted.IsGone ? default : Backlog.Of(hosted.Replica);
        _sum = _sum.Replace(_noted.GetValueOrDefault(hosted), backlog);
        if (hosted.IsGone)
        {
            _noted.Remove(hosted);
        }
        else
        {
            _noted[hosted] = backlog;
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
            _bytesBeforeWait = _sum.Bytes;
            _withheldBytes = 0;
            return;
        }

        // The withheld bytes follow a hyperbola: all remaining capacity at first, and then ever less, without reaching zero.
        var space = Math.Max(0, WritableBytes - _bytesBeforeWait);
        _withheldBytes = space * space / (space + (FirstBytesPerMs * waitedForCompactionsMs));
    }

    /// <summary>What a replica should do in its next flush.</summary>
    public CheckpointLag LagOf(HostedReplica hosted)
    {
        // Few means at most a quarter of the mean of all replicas.
        var hasFewChanges = 4 * _noted.Count * hosted.Replica.Cache!.UnwrittenBytes <= _sum.Bytes;
        if (hasFewChanges)
        {
            return CheckpointLag.None;
        }

        if (_sum.Bytes >= WritableBytes)
        {
            return _sum.Bytes >= MaxCheckpoints * memoryBytes ? CheckpointLag.HoldsEntries : CheckpointLag.HoldsWrites;
        }

        if (AreDue)
        {
            return CheckpointLag.Due;
        }

        return _sum.Bytes >= WritableBytes - _withheldBytes ? CheckpointLag.Throttled : CheckpointLag.None;
    }

    /// <summary>What one replica has yet to write, or all together.</summary>
    /// <param name="Bytes">The memory of the changes.</param>
    /// <param name="FileBytes">About what a checkpoint writes of them.</param>
    /// <param name="HeadBytes">What a checkpoint writes beside the changes.</param>
    /// <param name="Writes">The checkpoints under way.</param>
    private readonly record struct Backlog(long Bytes, long FileBytes, long HeadBytes, int Writes)
    {
        public static Backlog Of(Replica replica) => new(
            replica.Cache!.UnwrittenBytes,
            replica.Cache.FileBytes,
            replica.Saves.HeadBytes,
            replica.Saves.WritesCheckpoint ? 1 : 0);

        public Backlog Replace(Backlog old, Backlog next) => new(
            Bytes - old.Bytes + next.Bytes,
            FileBytes - old.FileBytes + next.FileBytes,
            HeadBytes - old.HeadBytes + next.HeadBytes,
            Writes - old.Writes + next.Writes);
    }
}
