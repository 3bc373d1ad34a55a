namespace Flotilla.Raft.Snapshots;

/// <summary>
/// The progress of sending one snapshot file to one follower. The leader sends one chunk at a time, when the follower has requested it and
/// the rate limit allows it. The follower names the next offset, so an interruption costs only the chunk that was being sent.
/// </summary>
internal sealed class FileTransfer(SnapshotMeta snapshot, Instant now) : SnapshotTransfer(snapshot, now)
{
    /// <summary>When the unanswered chunk was sent; null if there is none.</summary>
    public Instant? SentAt { get; private set; }

    /// <summary>When the rate limit allows the next chunk.</summary>
    public Instant NextAt { get; private set; } = now;

    /// <summary>All chunks have been sent since the follower last requested the first one.</summary>
    public bool SentAll { get; private set; }

    public void Sent(int bytes, RaftOptions options, Instant now)
    {
        Reading = false;
        SentAll = Offset + bytes == Snapshot.Bytes;
        SentAt = now;
        NextAt = now.PlusMs(bytes * 1000.0 / options.SnapshotBytesPerSecond);
    }

    public void Answered(long nextOffset, Instant now)
    {
        Offset = Math.Clamp(nextOffset, 0, Snapshot.Bytes);
        SentAt = null;
        LastAnswer = now;
        if (Offset == Snapshot.Bytes)
        {
            // The follower verifies and loads the snapshot now, so the leader need not ask for its progress yet.
            SentAt = now;
        }
    }
}
