using System.Globalization;
using System.Text;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards;

/// <summary>A node from <c>--initial-cluster</c>. The address is <c>HOST:PORT</c> of its RPC listener.</summary>
public readonly record struct ClusterMember(NodeId Node, string Rpc);

/// <summary>
/// How a cluster begins: its shards, replicas and first slots. They are a pure function of the start flags and the
/// <see cref="Bootstrap"/>, so every node computes the same. Their hash is the cluster id, which every message carries.
/// </summary>
/// <remarks>
/// <para>Suppose that the first nodes lose their disks and restart with the same flags. They must not begin the same groups again, in
/// the same terms, while other nodes still hold entries of the original groups: two different entries would then have the same term and
/// index (hazard 17). So the random bootstrap id is part of the cluster id and of every group id. A second bootstrap is then another
/// cluster, and nodes of the first cluster refuse its messages.</para>
/// <para>Clusters of earlier releases have no bootstrap. A newer cluster never gets the id of such a cluster, since the format level is
/// part of the id. These older clusters are told apart by a <em>nonce</em>: a random number if the cluster began with one node, and
/// otherwise a hash of <c>--initial-cluster-token</c>.</para>
/// </remarks>
/// <param name="ClusterId">Never 0.</param>
/// <param name="Members">Ordered by node id.</param>
/// <param name="Shards">Ordered by number.</param>
public sealed record Genesis(ulong ClusterId, IReadOnlyList<ClusterMember> Members, IReadOnlyList<ShardGenesis> Shards)
{
    /// <summary>The most shards that a cluster may begin with.</summary>
    public const int MaxShards = 1000;

    private const int MaxNodeIdLength = 64;
    private const int MaxAddressLength = 300;
    private const ulong ClusterSeed = 4; // Raise it if the rules below change, so that old and new clusters never mix.
    private const ulong GroupSeed = 2;
    private const ulong LateGroupSeed = 5;
    private const ulong TokenSeed = 6;

    /// <summary>
    /// Computes the genesis. Throws <see cref="GenesisException"/> with a message for the operator if the flags are invalid.
    /// </summary>
    /// <param name="members">The initial nodes, at least one, in any order, with distinct ids.</param>
    /// <param name="shards">How many shards, 1 to 1000.</param>
    /// <param name="replicas">The intended number of replicas. A cluster with fewer nodes gets one on each.</param>
    /// <param name="nonce">The number that a single initial node drew at its first start, or <see cref="NonceOf"/> the
    /// token from the flags; 0 for none.</param>
    /// <param name="mode">The first mode of the shards.</param>
    /// <param name="ring">The version of the ring that assigns the first slots.</param>
    /// <param name="level">The first format level of the shards' logs, adjusted by <see cref="LevelOf"/>.</param>
    /// <param name="bootstrap">The random id and the zones of the first nodes; null for a cluster of an earlier release.</param>
    public static Genesis Compute(
        IReadOnlyList<ClusterMember> members, int shards, int replicas, ulong nonce = 0,
        ShardMode mode = ShardMode.Raft, int ring = Ring.First, int level = FormatLevel.First, Bootstrap? bootstrap = null)
    {
        var clusterId = ComputeId(members, shards, replicas, nonce, mode, ring, level, bootstrap);
        ClusterMember[] sorted = [.. members.OrderBy(m => m.Node)];
        level = LevelOf(ring, level);
        ShardId[] shardIds = [.. Enumerable.Range(1, shards).Select(number => new ShardId(number))];
        var slots = SlotsByShard(new Ring([.. shardIds], ring), shards);
        var voters = FirstVoters.Of([.. sorted.Select(static member => member.Node)], shards, replicas, bootstrap);
        var shardsAtGenesis = new ShardGenesis[shards];
        for (var i = 0; i < shards; i++)
        {
            shardsAtGenesis[i] = new ShardGenesis(shardIds[i], GroupOf(clusterId, shardIds[i]), voters[i], slots[i])
            {
                Mode = mode,
                Ring = ring,
                Level = level,
            };
        }

        return new Genesis(clusterId, sorted, shardsAtGenesis);
    }

    /// <summary>The cluster id that <see cref="Compute"/> gives. It is faster, because it does not build the hash ring.</summary>
    /// <exception cref="GenesisException">The flags are invalid.</exception>
    public static ulong ComputeId(
        IReadOnlyList<ClusterMember> members, int shards, int replicas, ulong nonce, ShardMode mode, int ring, int level,
        Bootstrap? bootstrap = null)
    {
        ArgumentNullException.ThrowIfNull(members);
        Check(members, shards, replicas);
        return ClusterIdOf([.. members.OrderBy(m => m.Node)], shards, replicas, nonce, mode, ring, LevelOf(ring, level), bootstrap);
    }

    /// <summary>
    /// The format level (the version of the log's format) with which logs begin. A cluster with the first version of the hash ring always
    /// begins at the first level. With a later ring, it begins at the requested level, but at least at the one that introduced such rings.
    /// </summary>
    public static int LevelOf(int ring, int level) => ring == Ring.First ? FormatLevel.First : Math.Max(level, ReplayRule.Ring);

    /// <summary>The nonce of a token. Never 0.</summary>
    public static ulong NonceOf(string token)
    {
        var hash = new StableHash(TokenSeed);
        hash.Add(Encoding.UTF8.GetBytes(token));
        return hash.Value == 0 ? 1 : hash.Value;
    }

    /// <summary>The group id of a shard that exists from genesis. Never 0.</summary>
    public static GroupId GroupOf(ulong clusterId, ShardId shard)
    {
        var hash = new StableHash(GroupSeed);
        hash.Add(clusterId);
        hash.Add((ulong)shard.Value);
        return new GroupId(hash.Value == 0 ? 1 : hash.Value);
    }

    /// <summary>
    /// The group id of a shard that is created after genesis. It depends on the data directory where the shard is created. So if two nodes
    /// create shards with the same number, these are two groups, which nodes report, and not one group with two beginnings. Never 0.
    /// </summary>
    public static GroupId GroupOf(ulong clusterId, ShardId shard, Incarnation home)
    {
        var hash = new StableHash(LateGroupSeed);
        hash.Add(clusterId);
        hash.Add((ulong)shard.Value);
        hash.Add(home.Value);
        return new GroupId(hash.Value == 0 ? 1 : hash.Value);
    }

    // The hash has the requested number of replicas, not the number that the first nodes allow. A cluster that starts with other flags is
    // another cluster, even if it has the same replicas at first.
    private static ulong ClusterIdOf(
        ClusterMember[] sorted, int shards, int replicas, ulong nonce, ShardMode mode, int ring, int level, Bootstrap? bootstrap)
    {
        var hash = new StableHash(ClusterSeed);
        hash.Add((ulong)sorted.Length);
        foreach (var (node, rpc) in sorted)
        {
            hash.Add(Encoding.UTF8.GetBytes(node.Value));
            hash.Add(Encoding.UTF8.GetBytes(rpc));
        }

        hash.Add((ulong)shards);
        hash.Add((ulong)replicas);
        if (nonce != 0)
        {
            // Without a nonce nothing is added, so that clusters from before nonces keep their ids.
            hash.Add(nonce);
        }

        if (mode != ShardMode.Raft)
        {
            // Replicas that began in different modes would have different states. Nothing is added for the mode that
            // all early clusters had.
            hash.Add(Encoding.UTF8.GetBytes("mode=" + ShardModes.NameOf(mode)));
        }

        if (ring != Ring.First)
        {
            // Another ring assigns other first slots.
            hash.Add(Encoding.UTF8.GetBytes("ring=" + ring.ToString(CultureInfo.InvariantCulture)));
        }

        if (level > ReplayRule.Ring)
        {
            // Nodes that began with different levels could write entries that the others can't read.
            hash.Add(Encoding.UTF8.GetBytes("level=" + level.ToString(CultureInfo.InvariantCulture)));
        }

        if (bootstrap is not null)
        {
            hash.Add(bootstrap.Id);
        }

        return hash.Value == 0 ? 1 : hash.Value;
    }

    // Shards are numbered from 1, so the slots of shard n are at index n - 1.
    private static List<Slot>[] SlotsByShard(Ring ring, int shards)
    {
        var slots = new List<Slot>[shards];
        for (var i = 0; i < shards; i++)
        {
            slots[i] = [];
        }

        for (var i = 0; i < Slot.Count; i++)
        {
            var slot = new Slot((ushort)i);
            slots[ring.Owner(slot).Value - 1].Add(slot);
        }

        return slots;
    }

    private static void Check(IReadOnlyList<ClusterMember> members, int shards, int replicas)
    {
        if (members.Count == 0)
        {
            throw new GenesisException("The initial cluster names no node. Give it as ID=HOST:PORT, separated by commas.");
        }

        if (shards is < 1 or > MaxShards)
        {
            throw new GenesisException($"A cluster begins with 1 to {MaxShards} shards, not with {shards}.");
        }

        if (replicas < 1)
        {
            throw new GenesisException($"A shard needs at least 1 replica, not {replicas}.");
        }

        var ids = new HashSet<NodeId>();
        var addresses = new Dictionary<string, NodeId>(StringComparer.OrdinalIgnoreCase);
        foreach (var (node, rpc) in members)
        {
            if (!IsNodeId(node.Value))
            {
                throw new GenesisException(
                    $"'{node}' can't name a node: use 1 to {MaxNodeIdLength} visible ASCII characters other than , = / and quotes.");
            }

            if (!IsAddress(rpc))
            {
                throw new GenesisException(
                    $"Node {node}: '{rpc}' is not an address. Give HOST:PORT with a port from 1 to 65535; put an IPv6 host in brackets.");
            }

            if (!ids.Add(node))
            {
                throw new GenesisException($"The initial cluster names node {node} twice.");
            }

            if (!addresses.TryAdd(rpc, node))
            {
                throw new GenesisException($"Nodes {addresses[rpc]} and {node} have the same address {rpc}.");
            }
        }
    }

    /// <summary>Whether a text is a valid node id: 1 to 64 visible ASCII characters except comma, equals sign, slash and quotes.</summary>
    public static bool IsNodeId(string? id)
    {
        if (id is null || id.Length is 0 or > MaxNodeIdLength)
        {
            return false;
        }

        foreach (var c in id)
        {
            if (c is <= ' ' or > '~' or ',' or '=' or '/' or '"' or '\'')
            {
                return false;
            }
        }

        return true;
    }

    private static bool IsAddress(string? address)
    {
        if (address is null || address.Length > MaxAddressLength)
        {
            return false;
        }

        var colon = address.LastIndexOf(':');
        if (colon < 1)
        {
            return false;
        }

        var host = address.AsSpan(0, colon);
        var bracketed = host[0] == '[' && host[^1] == ']' && host.Length > 2;
        if (!bracketed && host.ContainsAny(":[]"))
        {
            return false;
        }

        foreach (var c in host)
        {
            if (c is <= ' ' or > '~' or ',' or '=' or '/' or '@')
            {
                return false;
            }
        }

        var port = address.AsSpan(colon + 1);
        return ushort.TryParse(port, System.Globalization.NumberStyles.None, null, out var number) && number > 0;
    }
}

/// <summary>The start flags are invalid. The message is for the operator and complete.</summary>
public sealed class GenesisException(string message) : ArgumentException(message);
