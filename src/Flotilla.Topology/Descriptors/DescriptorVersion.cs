namespace Flotilla.Topology.Descriptors;

/// <summary>
/// Orders the descriptors (published states) of one shard, so that gossip keeps the newest. It is the Raft term of the leader that
/// published the descriptor, and the index that this leader had applied. A term has one leader, whose applied index only grows. The leader
/// of a later term publishes only after it has applied its no-op entry, so it knows all that earlier leaders published.
/// </summary>
/// <param name="Term">The Raft term.</param>
/// <param name="Index">The applied index.</param>
public readonly record struct DescriptorVersion(ulong Term, ulong Index) : IComparable<DescriptorVersion>
{
    /// <summary>A forced recovery raises the term by more than this, which elections never do (<c>Raft.Recovery.cs</c>).</summary>
    public const ulong RecoveryTerms = 1 << 20;

    /// <inheritdoc/>
    public int CompareTo(DescriptorVersion other)
    {
        var byTerm = Term.CompareTo(other.Term);
        return byTerm == 0 ? Index.CompareTo(other.Index) : byTerm;
    }

    /// <inheritdoc/>
    public override string ToString() => $"{Term}.{Index}";
}
