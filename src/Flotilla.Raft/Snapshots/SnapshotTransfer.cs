namespace Flotilla.Raft.Snapshots;

/// <summary>The progress of sending one snapshot to one follower.</summary>
internal abstract class SnapshotTransfer(SnapshotMeta snapshot, Instant now)
{
    /// <summary>Makes the timeout grow with the progress of a transfer, by 8 s for each GiB.</summary>
    private const int BytesPerMsOfTimeout = 128 << 10;

    public SnapshotMeta Snapshot { get; } = snapshot;

    public Instant Began { get; } = now;

    /// <summary>The bytes that the follower has stored.</summary>
    public long Offset { get; protected set; }

    /// <summary>A chunk is being read from the disk.</summary>
    public bool Reading { get; set; }

    /// <summary>When the follower last answered, or the transfer began.</summary>
    public Instant LastAnswer { get; protected set; } = now;

    /// <summary>How long either side waits for the other, once so many bytes are stored.</summary>
    public static double TimeoutMs(RaftOptions options, long offset) => options.SnapshotTimeoutMs + (offset / BytesPerMsOfTimeout);

    public bool IsSilent(RaftOptions options, Instant now) => now.MsSince(LastAnswer) > TimeoutMs(options, Offset);
}
