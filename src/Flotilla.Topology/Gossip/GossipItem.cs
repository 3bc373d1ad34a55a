namespace Flotilla.Topology.Gossip;

/// <summary>
/// One entry of the table that gossip replicates: a shard's descriptor, a node's record, or a page of users. An item keeps its encoded
/// bytes, which nodes forward unchanged. Of two items about the same subject, the newer one is kept. Immutable.
/// </summary>
public abstract class GossipItem
{
    private readonly byte[] _bytes;

    private protected GossipItem(byte[] bytes, ulong keyHash)
    {
        _bytes = bytes;
        KeyHash = keyHash;
        var hash = new StableHash(keyHash);
        hash.Add(bytes);
        Hash = hash.Value;
    }

    /// <summary>The encoded item, including its envelope with the checksum.</summary>
    public ReadOnlyMemory<byte> Bytes => _bytes;

    /// <summary>A hash of the bytes. Different items have the same hash with a probability of 2^-64.</summary>
    internal ulong Hash { get; }

    /// <summary>A hash of the item's subject, which is the same for all its versions. It selects the item's bucket in the table.</summary>
    internal ulong KeyHash { get; }

    /// <summary>Whether the other item is about the same shard or node.</summary>
    internal abstract bool IsOfSame(GossipItem other);

    /// <summary>Compares two items of the same shard or node. The higher one is kept.</summary>
    internal abstract int CompareTo(GossipItem other);

    /// <summary>Whether the bytes are equal.</summary>
    public bool IsSame(GossipItem other)
    {
        ArgumentNullException.ThrowIfNull(other);
        return ReferenceEquals(this, other) || Bytes.Span.SequenceEqual(other.Bytes.Span);
    }
}
