namespace Flotilla.Raft;

/// <summary>One snapshot of one group: the state after applying every entry up to <paramref name="Index"/>.</summary>
/// <param name="Index">The last entry that it includes.</param>
/// <param name="Term">That entry's term.</param>
/// <param name="Id">
/// A random number for a file, and a rising one for a stream. Two snapshots of equal state have different ids, so their chunks are
/// never mixed (hazard 25).
/// </param>
/// <param name="Bytes">The length of the file, or about that of the stream.</param>
public sealed record SnapshotMeta(LogIndex Index, Term Term, ulong Id, long Bytes)
{
    /// <summary>The snapshot stands for a checkpoint, which has no file. Only in <see cref="RaftRecovery"/>.</summary>
    public bool IsCheckpoint { get; init; }

    /// <summary>The snapshot has no file: the leader streams it from a read view of its state.</summary>
    public bool IsStream { get; init; }

    /// <inheritdoc/>
    public override string ToString() => $"{Index}/{Term}";
}
