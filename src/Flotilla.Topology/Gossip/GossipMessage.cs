using System.Collections.Immutable;

namespace Flotilla.Topology.Gossip;

/// <summary>
/// A gossip message. In an exchange one node sends <see cref="Digest"/>, the other one replies with <see cref="Difference"/>, and
/// the first one answers with <see cref="News"/>. A broadcast is <see cref="News"/> alone. Messages may be lost, repeated or late
/// without harm.
/// </summary>
/// <param name="ClusterId">The sender's cluster; 0 if not known yet.</param>
public closed record GossipMessage(ulong ClusterId)
{
    /// <summary>Starts an exchange with a digest of everything that the sender knows.</summary>
    /// <param name="ClusterId">The sender's cluster.</param>
    /// <param name="Table">The digest of the sender's table.</param>
    public sealed record Digest(ulong ClusterId, TableDigest Table) : GossipMessage(ClusterId);

    /// <summary>
    /// Answers a digest with all items of the sender in the buckets that differ. Without buckets, it says that the tables are
    /// equal.
    /// </summary>
    /// <param name="ClusterId">The sender's cluster.</param>
    /// <param name="Bits">There are 2^<paramref name="Bits"/> buckets, as the digest said.</param>
    /// <param name="Buckets">Buckets for which this message and the previous ones contain all items of the sender; in order.</param>
    /// <param name="Items">The items of the sender in them.</param>
    public sealed record Difference(
        ulong ClusterId,
        int Bits,
        ImmutableArray<ushort> Buckets,
        ImmutableArray<GossipItem> Items) : GossipMessage(ClusterId);

    /// <summary>Items that the receiver should know. Ends an exchange, or is sent to all nodes at once.</summary>
    /// <param name="ClusterId">The sender's cluster.</param>
    /// <param name="Items">The items.</param>
    public sealed record News(ulong ClusterId, ImmutableArray<GossipItem> Items) : GossipMessage(ClusterId);
}
