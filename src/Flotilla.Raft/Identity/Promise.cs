namespace Flotilla.Raft.Identity;

/// <summary>
/// What a replica has reported to a peer as durable. The peer remembers it and repeats it back, so that the replica can detect that its
/// disk was restored from an older image (<c>Raft.Promises.cs</c>).
/// </summary>
/// <param name="Incarnation">The data directory; none if nothing is known.</param>
/// <param name="Term">The highest term of its messages.</param>
/// <param name="Index">
/// The replica's log was durable up to this index. Only committed entries count, except in a message from the replica's leader, which
/// counts all entries that the replica acknowledged in that leader's term.
/// </param>
/// <param name="Registers">The number of its last durable record of the leaderless modes; 0 for none.</param>
public readonly record struct Promise(Incarnation Incarnation, Term Term, LogIndex Index, ulong Registers = 0)
{
    /// <summary>Combines two promises. If they are of different data directories, the later one counts.</summary>
    public Promise With(Promise later) => Incarnation != later.Incarnation
        ? later
        : new Promise(
            Incarnation,
            Term >= later.Term ? Term : later.Term,
            LogIndex.Max(Index, later.Index),
            Math.Max(Registers, later.Registers));
}

/// <summary>A member and its promise to this replica.</summary>
/// <param name="Member">The member.</param>
/// <param name="Promise">Its promise.</param>
public readonly record struct KnownPromise(NodeId Member, Promise Promise);

/// <summary>Proof that a data directory holds less than it once reported: an older copy of it was restored.</summary>
/// <param name="Witness">The node that remembers the report.</param>
/// <param name="Promise">What the directory had reported.</param>
/// <param name="Term">The term that it holds now.</param>
/// <param name="LastIndex">The last index of its log now.</param>
/// <param name="Registers">The number of its last register record now.</param>
public sealed record Rollback(NodeId Witness, Promise Promise, Term Term, LogIndex LastIndex, ulong Registers)
{
    /// <inheritdoc/>
    public override string ToString() => "was rolled back to an older state: " + DescribeLoss();

    private string DescribeLoss()
    {
        if (Promise.Term > Term)
        {
            return $"it had taken part in term {Promise.Term} according to {Witness}, and knows of none beyond {Term}";
        }

        if (Promise.Registers > Registers)
        {
            return $"it had acknowledged register record {Promise.Registers} according to {Witness}, and its last one is {Registers}";
        }

        return $"it had acknowledged entries up to {Promise.Index} according to {Witness}, and its log ends with {LastIndex}";
    }
}
