using Flotilla.Topology.Gossip;

namespace Flotilla.Topology.Descriptors;

/// <summary>
/// A shard's entry in the gossip table: its decoded descriptor (published state), together with the original bytes. Nodes forward these
/// bytes, so that fields of later releases survive on nodes that do not know them.
/// </summary>
public sealed class ShardItem : GossipItem
{
    private const ulong KeySeed = 'S';

    private ShardItem(ShardDescriptor descriptor, byte[] bytes)
        : base(bytes, KeyHashOf(descriptor.Key)) => Descriptor = descriptor;

    /// <summary>The decoded descriptor.</summary>
    public ShardDescriptor Descriptor { get; }

    /// <summary>The shard.</summary>
    public ShardKey Key => Descriptor.Key;

    /// <summary>Creates the item of a descriptor by encoding it.</summary>
    /// <exception cref="ArgumentException">The descriptor is invalid.</exception>
    public static ShardItem Of(ShardDescriptor descriptor)
    {
        ArgumentNullException.ThrowIfNull(descriptor);
        return new ShardItem(descriptor, DescriptorCodec.Encode(descriptor));
    }

    /// <summary>Verifies and decodes an encoded descriptor, and copies its bytes. Returns null and the reason if it is invalid.</summary>
    public static ShardItem? TryOpen(ReadOnlyMemory<byte> bytes, out string? problem) =>
        DescriptorCodec.TryDecode(bytes, out var descriptor, out problem) ? new ShardItem(descriptor!, bytes.ToArray()) : null;

    /// <summary>
    /// Decides which of two descriptors of one shard is kept. A retired one wins, so that no old disk brings the shard back. Only a later
    /// recovery or revival outranks it. Otherwise the higher version wins. Equal versions occur only by mistake; then the higher bytes win,
    /// so that all nodes agree. This is a total order. So the result of merging tables does not depend on their order, repetition or
    /// grouping.
    /// </summary>
    public static int Compare(ShardItem one, ShardItem other)
    {
        ArgumentNullException.ThrowIfNull(one);
        ArgumentNullException.ThrowIfNull(other);
        var byRank = RankOf(one.Descriptor).CompareTo(RankOf(other.Descriptor));
        return byRank != 0 ? byRank : one.Bytes.Span.SequenceCompareTo(other.Bytes.Span);

        static (ulong Recovery, int Revivals, bool IsRetired, DescriptorVersion Version) RankOf(ShardDescriptor shard) =>
            (shard.Version.Term / DescriptorVersion.RecoveryTerms, shard.Revivals, shard.State == ShardState.Retired, shard.Version);
    }

    internal override bool IsOfSame(GossipItem other) => other is ShardItem shard && shard.Key == Key;

    internal override int CompareTo(GossipItem other) => Compare(this, (ShardItem)other);

    internal static ulong KeyHashOf(ShardKey key) => StableHash.Mix(StableHash.Mix(((ulong)key.Shard.Value << 8) | KeySeed) ^ key.Group);
}
