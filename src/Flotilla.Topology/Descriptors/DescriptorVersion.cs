namespace Flotilla.Topology.Descriptors;

/// <summary>
/// The version of a descriptor: the term of the leader that published it, and the index that this leader had applied. A term has
/// one leader, whose applied index only grows. The leader of a later term publishes once its no-op is applied.
/// </summary>
/// <param name="Term">The Raft term.</param>
/// <param name="Index">The applied index.</param>
public readonly record struct DescriptorVersion(ulong Term, ulong Index) : IComparable<DescriptorVersion>
{
    /// <inheritdoc/>
    public int CompareTo(DescriptorVersion other)
    {
        var c = Term.CompareTo(other.Term);
        return c == 0 ? Index.CompareTo(other.Index) : c;
    }

    /// <inheritdoc/>
    public override string ToString() => $"{Term}.{Index}";
}
