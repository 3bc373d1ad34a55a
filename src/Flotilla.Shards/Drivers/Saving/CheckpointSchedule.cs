using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Shards.Drivers.Saving;

/// <summary>
/// Decides when a replica takes a checkpoint, which writes the changed records to the disk so that the log can be truncated. A checkpoint
/// is due after enough log, on request, or some time after a larger change. One is under way at a time, and a failed one is repeated after
/// a pause.
/// </summary>
/// <param name="options">The limits.</param>
/// <param name="recordBytes">The size of the records at the start.</param>
internal sealed class CheckpointSchedule(ReplicaOptions options, long recordBytes)
{
    private const double DelayAfterChangeMs = 10_000;
    private const double RetryMs = 500;

    /// <summary>A change below 1/n of the usual log between checkpoints is not worth a checkpoint. A restart replays it quickly.</summary>
    private const int SmallChangeDivisor = 128;

    private long _logBytesSinceCheckpoint;
    private long _recordBytesAtCheckpoint = recordBytes;
    private Instant _notBefore;

    /// <summary>A checkpoint was requested.</summary>
    public bool Requested { get; set; }

    public bool IsUnderWay { get; private set; }

    /// <summary>When the next checkpoint is due without further input.</summary>
    public Instant NextAt { get; private set; } = Instant.Never;

    /// <summary>Whether the next checkpoint is due by time alone. The load is then low, so it can save the watch events too.</summary>
    public bool IsUnhurried(Instant now) => now >= NextAt;

    public void Applied(long cost) => _logBytesSinceCheckpoint += cost;

    /// <summary>Whether to begin a checkpoint now. It may also start the timer <see cref="NextAt"/>.</summary>
    /// <param name="recordBytes">The size of the records. The disk gets the space of deleted ones back only after a checkpoint.</param>
    /// <param name="headBytes">The bytes that every checkpoint writes in addition to the changed records, such as sessions.</param>
    /// <param name="now">The time.</param>
    public bool IsDue(long recordBytes, long headBytes, Instant now)
    {
        if (IsUnderWay || now < _notBefore)
        {
            return false;
        }

        // Once the log or the deleted records are worth a checkpoint, a timer starts. Only much more log makes it due at once.
        var deletedBytes = _recordBytesAtCheckpoint - recordBytes;
        var worthwhileBytes = (options.SnapshotLogBytes / SmallChangeDivisor) + (headBytes / 4);
        if (Math.Max(_logBytesSinceCheckpoint, deletedBytes) >= worthwhileBytes)
        {
            NextAt = Instant.Min(NextAt, now.PlusMs(DelayAfterChangeMs));
        }

        return Requested || now >= NextAt || _logBytesSinceCheckpoint >= options.SnapshotLogBytes + headBytes;
    }

    public void Begun(long recordBytes)
    {
        IsUnderWay = true;
        Requested = false;
        NextAt = Instant.Never;
        _logBytesSinceCheckpoint = 0;
        _recordBytesAtCheckpoint = recordBytes;
    }

    public void Ended(bool isWritten, Instant now)
    {
        IsUnderWay = false;
        if (!isWritten)
        {
            _notBefore = now.PlusMs(RetryMs);
            NextAt = _notBefore;
        }
    }
}

/// <summary>How far the checkpoints of a replica are behind its changes, which wait in memory.</summary>
public enum CheckpointLag
{
    /// <summary>Checkpoints keep up.</summary>
    None,

    /// <summary>A leader briefly proposes no writes, because compactions lag. A checkpoint would only give them another file.</summary>
    Throttled,

    /// <summary>A checkpoint should begin.</summary>
    Due,

    /// <summary>A checkpoint is due, and a leader proposes no writes. They wait, and are refused at their deadline.</summary>
    HoldsWrites,

    /// <summary>A checkpoint is due, no writes are proposed, and no entry is applied.</summary>
    HoldsEntries,
}
