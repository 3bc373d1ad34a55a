using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Topology.Gossip;

/// <summary>
/// Everything that a node knows from gossip: the descriptors of shards, the records of nodes and the users. Immutable and thread-safe. A
/// merge keeps the higher item of each pair (<see cref="ShardItem.Compare"/>, <see cref="NodeItem.Compare"/>). So tables that got
/// the same items are equal, whatever the order and repetition.
/// </summary>
/// <remarks>
/// The items lie in 1024 buckets, by the hash of their shard or node. Each bucket has the sum of its items' hashes, so that two
/// tables can be compared without listing their items (<see cref="TableDigest"/>). A merge copies only the list of buckets and
/// the changed buckets.
/// </remarks>
public sealed class GossipTable
{
    /// <summary>The maximum number of shards, including retired ones. Others are ignored.</summary>
    public const int MaxShards = 16_384;

    /// <summary>The maximum number of nodes, including those that are gone. Others are ignored.</summary>
    public const int MaxNodes = 16_384;

    /// <summary>The number of buckets, as a power of two.</summary>
    internal const int BucketBits = 10;

    private readonly Bucket[] _buckets;

    // Created on first use. Two threads may both create them, with the same result.
    private IReadOnlyList<ShardItem>? _shards;
    private IReadOnlyList<NodeItem>? _nodes;
    private IReadOnlyList<ShardId>? _doubled;
    private AccessPages? _access;

    private GossipTable(Bucket[] buckets, int shardCount, int nodeCount, int count)
    {
        _buckets = buckets;
        ShardCount = shardCount;
        NodeCount = nodeCount;
        Count = count;
    }

    /// <summary>A table without items.</summary>
    public static GossipTable Empty { get; } = new([.. Enumerable.Repeat(new Bucket(0, []), 1 << BucketBits)], 0, 0, 0);

    /// <summary>The number of shards, including retired ones.</summary>
    public int ShardCount { get; }

    /// <summary>The number of nodes, including those that are gone.</summary>
    public int NodeCount { get; }

    /// <summary>The number of items.</summary>
    public int Count { get; }

    /// <summary>All known shards, ordered by number and group.</summary>
    public IReadOnlyList<ShardItem> Shards => _shards ??= [.. _buckets.SelectMany(b => b.Items).OfType<ShardItem>().OrderBy(s => s.Key)];

    /// <summary>All known nodes, ordered by id, including those that are gone.</summary>
    public IReadOnlyList<NodeItem> Nodes =>
        _nodes ??= [.. _buckets.SelectMany(b => b.Items).OfType<NodeItem>().OrderBy(n => n.Record.Node, StringComparer.Ordinal)];

    /// <summary>The pages of users and permissions that are items of their own.</summary>
    public AccessPages Access => _access ??= AccessPages.Empty.With(_buckets.SelectMany(static b => b.Items).OfType<AccessPage>());

    /// <summary>
    /// Shard numbers that belong to several groups, not counting retired ones; in order. Nodes report these shards, which take
    /// part in no moves.
    /// </summary>
    public IReadOnlyList<ShardId> Doubled =>
        _doubled ??=
        [
            .. Shards
                .Where(s => s.Descriptor.State != ShardState.Retired)
                .GroupBy(s => s.Key.Shard)
                .Where(g => g.Count() > 1)
                .Select(g => g.Key)
        ];

    /// <summary>A shard, or null.</summary>
    public ShardItem? Find(ShardKey key)
    {
        foreach (var item in _buckets[BucketOf(ShardItem.KeyHashOf(key), BucketBits)].Items)
        {
            if (item is ShardItem shard && shard.Key == key)
            {
                return shard;
            }
        }

        return null;
    }

    /// <summary>A node, or null.</summary>
    public NodeItem? FindNode(string node)
    {
        foreach (var item in _buckets[BucketOf(NodeItem.KeyHashOf(node), BucketBits)].Items)
        {
            if (item is NodeItem known && known.Record.Node == node)
            {
                return known;
            }
        }

        return null;
    }

    /// <summary>The known item of the same shard or node as <paramref name="like"/>; null if there is none.</summary>
    public GossipItem? Find(GossipItem like)
    {
        ArgumentNullException.ThrowIfNull(like);
        return _buckets[BucketOf(like.KeyHash, BucketBits)].Find(like);
    }

    /// <summary>All items: first the shards, then the nodes, then the users, each in order.</summary>
    public IEnumerable<GossipItem> Items() => Shards.Concat<GossipItem>(Nodes).Concat(Access.Present);

    /// <summary>Whether both tables are equal. Each bucket can be wrong with a probability of 2^-64.</summary>
    public bool HoldsSameAs(GossipTable other)
    {
        ArgumentNullException.ThrowIfNull(other);
        if (Count != other.Count)
        {
            return false;
        }

        for (var i = 0; i < _buckets.Length; i++)
        {
            if (_buckets[i].Sum != other._buckets[i].Sum)
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>This table with more items.</summary>
    /// <param name="items">The items, in any order; may be empty.</param>
    /// <param name="changed">The items that are new in the result, in their original order.</param>
    /// <returns>This same object if nothing changed.</returns>
    public GossipTable Merge(IReadOnlyList<GossipItem> items, out IReadOnlyList<GossipItem> changed)
    {
        ArgumentNullException.ThrowIfNull(items);
        Bucket[]? buckets = null; // A copy of _buckets, made when the first item changes the table.
        var (shardCount, nodeCount, count) = (ShardCount, NodeCount, Count);
        var accepted = new List<GossipItem>();
        foreach (var item in items)
        {
            var index = BucketOf(item.KeyHash, BucketBits);
            var bucket = (buckets ?? _buckets)[index];
            var old = bucket.Find(item);
            var isFull = (item is ShardItem && shardCount >= MaxShards) || (item is NodeItem && nodeCount >= MaxNodes);
            var isIgnored = old is null ? isFull : item.CompareTo(old) <= 0;
            if (isIgnored)
            {
                continue;
            }

            buckets ??= _buckets.AsSpan().ToArray();
            buckets[index] = bucket.With(item, old);
            if (old is null)
            {
                shardCount += item is ShardItem ? 1 : 0;
                nodeCount += item is NodeItem ? 1 : 0;
                count++;
            }
            else
            {
                accepted.Remove(old); // The replaced item may have come earlier in the same list.
            }

            accepted.Add(item);
        }

        changed = accepted;
        return buckets is null ? this : new GossipTable(buckets, shardCount, nodeCount, count);
    }

    /// <summary>The sum of the hashes of the items in one bucket of a digest that has 2^<paramref name="bits"/> buckets.</summary>
    internal ulong SumOf(int bucket, int bits)
    {
        var sum = 0UL;
        foreach (var tableBucket in TableBucketsOf(bucket, bits))
        {
            sum = unchecked(sum + tableBucket.Sum);
        }

        return sum;
    }

    /// <summary>Adds to a list the items in one bucket of a digest that has 2^<paramref name="bits"/> buckets.</summary>
    internal void AddItemsOf(int bucket, int bits, List<GossipItem> to)
    {
        foreach (var tableBucket in TableBucketsOf(bucket, bits))
        {
            to.AddRange(tableBucket.Items);
        }
    }

    /// <summary>
    /// A digest may use fewer buckets than the table. Returns the consecutive table buckets that make up one of its buckets.
    /// </summary>
    private ReadOnlySpan<Bucket> TableBucketsOf(int bucket, int bits)
    {
        var tableBucketsPerBucket = 1 << (BucketBits - bits);
        return _buckets.AsSpan(bucket * tableBucketsPerBucket, tableBucketsPerBucket);
    }

    private static int BucketOf(ulong keyHash, int bits) => (int)(keyHash >> (64 - bits));

    /// <summary>Some items of different shards or nodes, and the sum of their hashes modulo 2^64.</summary>
    private sealed record Bucket(ulong Sum, GossipItem[] Items)
    {
        public GossipItem? Find(GossipItem like)
        {
            foreach (var item in Items)
            {
                if (item.IsOfSame(like))
                {
                    return item;
                }
            }

            return null;
        }

        /// <summary>This bucket with an item, which replaces <paramref name="old"/> unless that is null.</summary>
        public Bucket With(GossipItem item, GossipItem? old)
        {
            if (old is null)
            {
                return new Bucket(unchecked(Sum + item.Hash), [.. Items, item]);
            }

            var items = Items.Select(known => ReferenceEquals(known, old) ? item : known);
            return new Bucket(unchecked(Sum + item.Hash - old.Hash), [.. items]);
        }
    }
}
