namespace Flotilla.Raft.Snapshots;

/// <summary>
/// The leader's progress with one snapshot stream. A <i>stream</i> is a snapshot that the leader sends directly from a frozen read view of
/// its state. The view can be read only once, so this class keeps each chunk for retransmission until the follower has stored it.
/// </summary>
/// <param name="snapshot">The stream.</param>
/// <param name="appendedBytes"><see cref="RaftLog.AppendedBytes"/> at its beginning.</param>
/// <param name="now">The time.</param>
internal sealed class StreamTransfer(SnapshotMeta snapshot, long appendedBytes, Instant now)
{
    /// <summary>Makes the timeout grow with the progress of a transfer, by 8 s for each GiB.</summary>
    private const int BytesPerMsOfTimeout = 128 << 10;

    private readonly Queue<InstallSnapshot> _window = new();

    public SnapshotMeta Snapshot { get; } = snapshot;

    /// <summary>The bytes that the follower has stored.</summary>
    public long Offset { get; private set; }

    /// <summary>A chunk is being read from the disk.</summary>
    public bool Reading { get; set; }

    /// <summary>When the follower last answered, or the transfer began.</summary>
    public Instant LastAnswer { get; private set; } = now;

    /// <summary>The chunks that were sent and are not stored yet, oldest first.</summary>
    public IReadOnlyCollection<InstallSnapshot> Window => _window;

    /// <summary>The offset of the next chunk to read.</summary>
    public long ReadBytes { get; private set; }

    /// <summary>The last chunk has been read.</summary>
    public bool IsFullyRead { get; set; }

    /// <summary>When <see cref="Offset"/> last rose, or the stream began.</summary>
    public Instant AdvancedAt { get; private set; } = now;

    /// <summary><see cref="LeadOf"/> when the stream last stalled. Writes are held back only while the lead also exceeds this.</summary>
    public long LeadAtStandstill { get; set; }

    /// <summary>Since when the leader waits for the follower without having asked for its progress.</summary>
    public Instant WaitsSince { get; set; } = now;

    /// <summary>The leader has asked for the follower's progress since it last repeated chunks.</summary>
    public bool HasAskedForProgress { get; set; }

    /// <inheritdoc cref="InstallSnapshot.IsUrgent"/>
    public bool IsUrgent { get; set; }

    /// <summary>How long either side waits for the other, once so many bytes are stored.</summary>
    public static double TimeoutMs(RaftOptions options, long offset) => options.SnapshotTimeoutMs + (offset / BytesPerMsOfTimeout);

    public bool IsSilent(RaftOptions options, Instant now) => now.MsSince(LastAnswer) > TimeoutMs(options, Offset);

    /// <summary>By how many bytes the log has grown more than the follower has stored.</summary>
    public long LeadOf(RaftLog log) => log.AppendedBytes - appendedBytes - Offset;

    /// <summary>Whether to read another chunk. The first one travels alone, since the follower may have other streams to finish.</summary>
    public bool WantsChunk(long windowBytes)
    {
        if (Reading || IsFullyRead)
        {
            return false;
        }

        var isFirstChunkStored = Offset > 0;
        var unacknowledgedBytes = ReadBytes - Offset;
        return _window.Count == 0 || (isFirstChunkStored && unacknowledgedBytes < windowBytes);
    }

    /// <summary>The host is still opening the read view. That time does not count towards the follower's timeout.</summary>
    public void AwaitView(Instant now)
    {
        LastAnswer = now;
        AdvancedAt = now;
        WaitsSince = now;
    }

    public void Sent(InstallSnapshot chunk)
    {
        _window.Enqueue(chunk);
        ReadBytes += chunk.Data.Length;
    }

    public void Answered(long storedBytes, Instant now)
    {
        if (storedBytes < Offset)
        {
            // The reply is late, or the follower has lost its chunks. In the second case the stream must time out, so this is no answer.
            return;
        }

        LastAnswer = now;
        while (_window.TryPeek(out var oldest) && oldest.Offset + oldest.Data.Length <= storedBytes)
        {
            Offset += _window.Dequeue().Data.Length;
            AdvancedAt = now;
            WaitsSince = now;
        }
    }
}
