using Flotilla.Raft;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Topology;

namespace Flotilla.Node.Cluster;

/// <summary>The shard of each slot: an immutable snapshot, published whole.</summary>
internal sealed class RoutingTable
{
    // For each slot, the shard's index in _shards plus 1; 0 for none. References would make the array four times as large, and so a
    // large object. With frequent changes of the table, such objects cause full garbage collections.
    private readonly ushort[] _indexes = new ushort[Slot.Count];
    private readonly ShardRoute[] _shards;
    private readonly Dictionary<ShardId, ShardRoute> _byShard = [];

    /// <summary>Creates a table.</summary>
    /// <param name="clusterId">The cluster.</param>
    /// <param name="shards">The shards.</param>
    /// <param name="past">Retired shards that this process has known.</param>
    public RoutingTable(ulong clusterId, IEnumerable<ShardRoute> shards, IReadOnlyList<ShardRoute>? past = null)
    {
        ClusterId = clusterId;
        Past = past ?? [];
        _shards = [.. shards.OrderBy(s => s.Shard)];
        for (var i = 0; i < _shards.Length; i++)
        {
            _byShard[_shards[i].Shard] = _shards[i];
            var indexPlusOne = checked((ushort)(i + 1));
            foreach (var range in _shards[i].Slots.Ranges())
            {
                _indexes.AsSpan(range.First.Value, range.Count).Fill(indexPlusOne);
            }
        }
    }

    /// <summary>The table of a process that knows nothing yet.</summary>
    public static RoutingTable Empty { get; } = new(0, []);

    /// <summary>The cluster; 0 while unknown.</summary>
    public ulong ClusterId { get; }

    /// <summary>Every slot has an owner.</summary>
    public bool IsComplete => !_indexes.AsSpan().Contains((ushort)0);

    /// <summary>All shards that are not retired, by number.</summary>
    public IReadOnlyList<ShardRoute> Shards => _shards;

    /// <summary>The voter that leads each shard when leaders are spread over the nodes.</summary>
    public IReadOnlyDictionary<ShardId, NodeId> PreferredLeaders => LeadershipPlan.Of(
        Shards.Where(static route => route.Voters.Count > 0).Select(static route => (route.Shard, route.First, route.Voters)));

    /// <summary>The shard of a key; null while the owner of its slot is unknown.</summary>
    public ShardRoute? Of(ReadOnlySpan<byte> key) => Of(Slot.Of(key));

    /// <summary>The shard of a slot; null while its owner is unknown.</summary>
    public ShardRoute? Of(Slot slot)
    {
        var indexPlusOne = _indexes[slot.Value];
        return indexPlusOne == 0 ? null : _shards[indexPlusOne - 1];
    }

    /// <summary>The shards that own any of these slots, by number.</summary>
    public IReadOnlyList<ShardRoute> OwnersOf(SlotSet slots) => slots.Count == Slot.Count
        ? [.. Shards.Where(static route => !route.Slots.IsEmpty)]
        : [.. slots.Slots().Select(Of).OfType<ShardRoute>().Distinct().OrderBy(static route => route.Shard)];

    /// <summary>Whether both tables assign the same slots to the same shards.</summary>
    public bool HoldsSameAs(RoutingTable other) =>
        ClusterId == other.ClusterId
        && _shards.AsSpan().SequenceEqual(other._shards)
        && Past.SequenceEqual(other.Past)
        && _indexes.AsSpan().SequenceEqual(other._indexes);

    /// <summary>A shard by number, or null.</summary>
    public ShardRoute? Of(ShardId shard) => _byShard.GetValueOrDefault(shard);

    /// <summary>
    /// Retired shards that this process knew before they retired. Their replicas stay for a while. They still tell where a slot has
    /// gone, and give watches the events that they lack.
    /// </summary>
    public IReadOnlyList<ShardRoute> Past { get; }

    /// <summary>A shard by number, also a retired one; or null.</summary>
    public ShardRoute? OfAny(ShardId shard) => Of(shard) ?? Past.FirstOrDefault(route => route.Shard == shard);
}
