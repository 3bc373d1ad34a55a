using Flotilla.Node.Replicas.Loops;
using Flotilla.Shards.Drivers.Saving;

namespace Flotilla.Node.Replicas.Records;

/// <summary>
/// Bounds the changes of one loop's replicas that wait in memory. Their checkpoints begin together, so that they make one large file. A
/// replica with few changes is neither asked nor held up. Only for the loop's thread.
/// </summary>
/// <param name="maxDueBytes">Checkpoints are due at this size at the latest.</param>
internal sealed class UnwrittenChanges(long maxDueBytes)
{
    /// <summary>The changes may be so many times those of one checkpoint.</summary>
    public const int MaxCheckpoints = 3;

    /// <summary>Larger checkpoints leave less to merge, but more to apply again after a crash.</summary>
    private const long DueBytes = 48 << 20;

    /// <summary>The rate at which changes may grow when a wait for merges begins.</summary>
    private const double FirstBytesPerMs = 10 << 10;

    private readonly Dictionary<HostedReplica, (long Bytes, long HeadBytes, int Writes)> _noted = [];
    private (long Bytes, long HeadBytes, int Writes) _sum;
    private long _bytesBeforeWait;
    private double _withheldBytes;

    /// <summary>Whether checkpoints should begin.</summary>
    public bool AreDue => _sum.Writes == 0 && _sum.Bytes >= Math.Min(maxDueBytes, DueBytes + _sum.HeadBytes);

    private double WritableBytes => (MaxCheckpoints - 0.5) * maxDueBytes;

    /// <summary>A replica had an input or a flush.</summary>
    public void Note(HostedReplica hosted)
    {
        var (replica, old) = (hosted.Replica, _noted.GetValueOrDefault(hosted));
        var (bytes, head, writes) = _noted[hosted] =
            hosted.IsGone ? default : (replica.Cache!.UnwrittenBytes, replica.Saves.HeadBytes, replica.Saves.WritesCheckpoint ? 1 : 0);
        _sum = (_sum.Bytes + bytes - old.Bytes, _sum.HeadBytes + head - old.HeadBytes, _sum.Writes + writes - old.Writes);
        _ = hosted.IsGone && _noted.Remove(hosted);
    }

    /// <summary>
    /// Deals out the room for changes ever more slowly while a checkpoint waits for merges. A large merge takes longer than a client
    /// waits, so writes that filled the room at once would then be refused.
    /// </summary>
    public void Throttle(double waitedForMergesMs)
    {
        if (waitedForMergesMs == 0)
        {
            _bytesBeforeWait = _sum.Bytes;
            _withheldBytes = 0;
            return;
        }

        var room = Math.Max(0, WritableBytes - _bytesBeforeWait);
        _withheldBytes = room * room / (room + (FirstBytesPerMs * waitedForMergesMs));
    }

    /// <summary>What a replica should do in its next flush.</summary>
    public CheckpointLag LagOf(HostedReplica hosted) =>
        4 * _noted.Count * hosted.Replica.Cache!.UnwrittenBytes <= _sum.Bytes ? CheckpointLag.None
        : _sum.Bytes >= MaxCheckpoints * maxDueBytes ? CheckpointLag.HoldsEntries
        : _sum.Bytes >= WritableBytes - _withheldBytes ? CheckpointLag.HoldsWrites
        : AreDue ? CheckpointLag.Due
        : CheckpointLag.None;
}
