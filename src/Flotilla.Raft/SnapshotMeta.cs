namespace Flotilla.Raft;

/// <summary>One snapshot of one group: the state after applying every entry up to <paramref name="Index"/>.</summary>
/// <param name="Index">The last entry that it includes.</param>
/// <param name="Term">That entry's term.</param>
/// <param name="Id">
/// The number of a stream, which rises with each stream of a leader, so that the chunks of two are never mixed (hazard 25). It is 0 for a
/// replica's own checkpoint.
/// </param>
/// <param name="Bytes">About the length of a stream.</param>
public sealed record SnapshotMeta(LogIndex Index, Term Term, ulong Id = 0, long Bytes = 0)
{
    /// <inheritdoc/>
    public override string ToString() => $"{Index}/{Term}";
}
