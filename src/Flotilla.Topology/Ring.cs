namespace Flotilla.Topology;

/// <summary>
/// The consistent-hash ring: which shard should own each slot. It depends only on its version and the active shards. Immutable and
/// thread-safe.
/// </summary>
public sealed class Ring
{
    /// <summary>How many virtual nodes each shard has in version <see cref="Newest"/>.</summary>
    public const int VirtualNodes = 100;

    /// <summary>
    /// The version of the oldest clusters, with slots at hashed points (<see cref="ScatteredRing"/>). Formats that name no
    /// version mean this one.
    /// </summary>
    public const int First = 1;

    /// <summary>The version of new clusters, with slots in order (<see cref="ArcRing"/>).</summary>
    public const int Newest = 2;

    private readonly ShardId[] _shards;
    private readonly ShardId[] _owners = new ShardId[Slot.Count];

    // Created on first use. Two threads may both create it, with the same result.
    private Dictionary<ShardId, SlotSet>? _slots;

    /// <summary>Computes the ring. The cost grows with the number of shards.</summary>
    /// <param name="shards">The active shards, in any order; may be empty.</param>
    /// <param name="version">The version, <see cref="First"/> to <see cref="Newest"/>.</param>
    /// <exception cref="ArgumentException">A shard is listed twice, or a number is out of range.</exception>
    public Ring(IReadOnlyList<ShardId> shards, int version = Newest)
    {
        ArgumentNullException.ThrowIfNull(shards);
        ArgumentOutOfRangeException.ThrowIfLessThan(version, First);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(version, Newest);
        _shards = [.. shards.Order()];
        for (var i = 0; i < _shards.Length; i++)
        {
            ArgumentOutOfRangeException.ThrowIfLessThan(_shards[i].Value, 1, nameof(shards));
            if (i > 0 && _shards[i - 1] == _shards[i])
            {
                throw new ArgumentException($"Shard {_shards[i]} is on the ring twice.", nameof(shards));
            }
        }

        Version = version;
        Digest = DigestOf(_shards, version);
        if (version == First)
        {
            ScatteredRing.Assign(_shards, _owners);
        }
        else
        {
            ArcRing.Assign(_shards, _owners);
        }
    }

    /// <summary>The version of the rules that assign slots.</summary>
    public int Version { get; }

    /// <summary>The shards, by number.</summary>
    public IReadOnlyList<ShardId> Shards => _shards;

    /// <summary>
    /// Equal for two rings if they have the same version and shards, and otherwise different (except with a probability of 2^-64).
    /// Slots move only between shards whose rings have the same digest. Only a ring without shards has the digest 0.
    /// </summary>
    public ulong Digest { get; }

    /// <summary>The slots at which a shard's virtual nodes are in version <see cref="Newest"/>, in order.</summary>
    public static IReadOnlyList<int> VirtualNodesOf(ShardId shard) => ArcRing.SlotsOf(shard);

    /// <summary>The shard that should own a slot; <c>default</c> on a ring without shards.</summary>
    public ShardId Owner(Slot slot) => _owners[slot.Value];

    /// <summary>The slots that <paramref name="shard"/> should own; none if it is not on the ring.</summary>
    public SlotSet SlotsOf(ShardId shard) => (_slots ??= SlotSet.By(Owner)).GetValueOrDefault(shard, SlotSet.Empty);

    private static ulong DigestOf(ShardId[] shards, int version)
    {
        if (shards.Length == 0)
        {
            return 0;
        }

        var hash = new StableHash(version == First ? 3UL : 7UL); // Each version has its own seed.
        foreach (var shard in shards)
        {
            hash.Add((ulong)shard.Value);
            hash.Add(VirtualNodes);
        }

        return hash.Value == 0 ? 1 : hash.Value; // 0 is reserved for the empty ring.
    }
}
