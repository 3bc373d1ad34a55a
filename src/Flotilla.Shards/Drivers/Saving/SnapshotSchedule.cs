using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Shards.Drivers.Saving;

/// <summary>
/// Decides when a replica writes a snapshot file: after enough bytes of log, on request, or when a follower could not verify
/// the last one. One snapshot is under way at a time, and a failed one is repeated after a pause. A replica with checkpoints takes one
/// only for a follower.
/// </summary>
/// <remarks>
/// Replicas on one disk take turns (<see cref="OthersWrite"/>), because shards with equal load would all be due at once.
/// </remarks>
internal sealed class SnapshotSchedule(ReplicaOptions options)
{
    /// <summary>The pause before a waiting replica checks again. Milliseconds.</summary>
    private const double RecheckMs = 50;

    private long _logBytesSinceSnapshot;
    private bool _isUnderWay;
    private Instant _notBefore;

    /// <summary>A snapshot was requested, whatever the length of the log.</summary>
    public bool Requested { get; set; }

    /// <summary>
    /// Another replica writes a snapshot to the same disk. A snapshot that is only due by the length of the log waits for it.
    /// </summary>
    public bool OthersWrite { get; set; }

    /// <summary>When to retry after a failure or a wait for others; never if there is nothing to retry.</summary>
    public Instant RetryAt { get; private set; } = Instant.Never;

    /// <summary>An entry was applied.</summary>
    public void Applied(long cost) => _logBytesSinceSnapshot += cost;

    /// <summary>A snapshot from another node has replaced the state.</summary>
    public void Installed() => _logBytesSinceSnapshot = 0;

    /// <summary>Whether to take a snapshot now, of the state after <paramref name="applied"/>.</summary>
    public bool IsDue(Raft.Raft raft, LogIndex applied, bool hasCheckpoints, Instant now)
    {
        if (hasCheckpoints)
        {
            // Checkpoints truncate the log, so a file is needed only if a follower waits for one.
            RetryAt = now < _notBefore ? _notBefore : Instant.Never;
            return !_isUnderWay && now >= _notBefore && raft.Files.IsLacking;
        }

        // A restart loads the snapshot and applies the log after it. Per byte, applying takes about four times as long as loading.
        // So the log grows to a quarter of the snapshot, and snapshots write at most four times as many bytes as the log.
        var maxLogBytes = Math.Max(options.SnapshotLogBytes, (raft.Files.Newest?.Bytes ?? 0) / 4);
        var isUrgent = Requested || raft.Files.IsSuspect; // A suspect file is one that a follower could not verify.
        var isRetry = RetryAt != Instant.Never;
        var isWanted = _logBytesSinceSnapshot >= maxLogBytes || isUrgent || isRetry;
        if (!isWanted || _isUnderWay || now < _notBefore)
        {
            return false;
        }

        if (OthersWrite && !isUrgent)
        {
            RetryAt = now.PlusMs(RecheckMs);
            return false;
        }

        // If nothing is new since the last snapshot, that one is enough, unless it is damaged.
        var newest = raft.Files.Newest?.Index ?? LogIndex.Zero;
        var needsNewFile = applied > newest || (raft.Files.IsSuspect && applied == newest);
        if (!needsNewFile)
        {
            Requested = false;
            RetryAt = Instant.Never;
        }

        return needsNewFile;
    }

    /// <summary>The snapshot is being written.</summary>
    public void Begun()
    {
        _isUnderWay = true;
        Requested = false;
        _logBytesSinceSnapshot = 0;
        RetryAt = Instant.Never;
    }

    /// <summary>The snapshot is written, or its write failed.</summary>
    public void Ended(bool isWritten, Instant now)
    {
        _isUnderWay = false;
        if (!isWritten)
        {
            _notBefore = now.PlusMs(options.SnapshotRetryMs);
            RetryAt = _notBefore;
        }
    }
}
