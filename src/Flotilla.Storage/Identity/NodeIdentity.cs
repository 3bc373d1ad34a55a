using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Storage.Identity;

/// <summary>
/// The command-line flags that determine a cluster's initial configuration (its <i>genesis</i>). A node stores the flags of its first
/// start, and ignores different values at later starts.
/// </summary>
/// <param name="Members">The initial nodes (<c>--initial-cluster</c>), ordered by node id; empty if there are none.</param>
/// <param name="Shards">The number of shards (<c>--shards</c>).</param>
/// <param name="Replicas">The number of replicas per shard (<c>--replicas</c>).</param>
public sealed record GenesisFlags(IReadOnlyList<ClusterMember> Members, int Shards, int Replicas)
{
    /// <summary>The flags of a node that has no cluster yet.</summary>
    public static GenesisFlags Unknown { get; } = new([], 0, 0);

    /// <summary>
    /// Gives clusters with equal flags different ids. A node that starts a cluster alone draws a random nonce at its first start, so a new
    /// data directory starts a new cluster. Several initial nodes derive it from <c>--initial-cluster-token</c>, or use 0 without one.
    /// </summary>
    public ulong Nonce { get; init; }

    /// <summary>The initial replication mode of the shards (<c>--mode</c>).</summary>
    public ShardMode Mode { get; init; } = ShardMode.Raft;

    /// <summary>The version of the hash ring that assigned the slots to the initial shards.</summary>
    public int Ring { get; init; } = Topology.Ring.First;

    /// <summary>The initial format level (version of the data formats). The getter adjusts it to what the ring's version implies.</summary>
    public int Level
    {
        get => Genesis.LevelOf(Ring, field);
        init;
    }

    /// <summary>The bootstrap that created the cluster; null before it, and for a cluster of an earlier release.</summary>
    public Bootstrap? Bootstrap { get; init; }

    /// <summary>The genesis with these flags.</summary>
    /// <exception cref="GenesisException">The flags are invalid.</exception>
    public Genesis Compute() => Genesis.Compute(Members, Shards, Replicas, Nonce, Mode, Ring, Level, Bootstrap);

    /// <inheritdoc cref="Genesis.ComputeId"/>
    public ulong ComputeId() => Genesis.ComputeId(Members, Shards, Replicas, Nonce, Mode, Ring, Level, Bootstrap);

    /// <summary>
    /// Returns these flags with the <see cref="Nonce"/> for a first start. A single initial node draws a random nonce. Several initial
    /// nodes must agree on the nonce, so they derive it from <paramref name="token"/>, if there is one.
    /// </summary>
    public GenesisFlags Begin(string? token = null)
    {
        if (Members.Count == 1)
        {
            return this with { Nonce = Machine.Current.UniqueNumber() };
        }

        return token is null ? this : this with { Nonce = Genesis.NonceOf(token) };
    }

    /// <summary>The flags as on a command line, one per line. The token is not stored, so its hash is shown instead.</summary>
    public string ToLines()
    {
        var token = Members.Count > 1 && Nonce != 0 ? $"\n--initial-cluster-token (a text with the hash {Nonce:x16})" : "";
        return $"--initial-cluster {Describe(Members)}\n--shards {Shards}\n--replicas {Replicas}\n--mode {ShardModes.NameOf(Mode)}{token}";
    }

    /// <summary>Returns one warning for each flag that has another value in <paramref name="later"/>, where it has no effect.</summary>
    public IReadOnlyList<string> Differences(GenesisFlags later)
    {
        ArgumentNullException.ThrowIfNull(later);
        var differences = new List<string>();

        // Compare only the node ids, because new addresses for the same nodes do have an effect.
        var initialNodes = Members.Select(static member => member.Node).ToHashSet();
        if (!initialNodes.SetEquals(later.Members.Select(static member => member.Node)))
        {
            differences.Add(
                $"--initial-cluster was \"{Describe(Members)}\" at the first start, and that list still applies; "
                + $"\"{Describe(later.Members)}\" only says where nodes are now.");
        }

        if (Shards != later.Shards)
        {
            differences.Add(
                $"--shards was {Shards} at the first start and still applies; {later.Shards} has no effect. "
                + "A running cluster gets more with: flotilla add-shard.");
        }

        if (Replicas != later.Replicas)
        {
            differences.Add($"--replicas was {Replicas} at the first start and still applies; {later.Replicas} has no effect.");
        }

        var laterHasToken = later.Members.Count > 1 && later.Nonce != 0;
        if (laterHasToken && later.Nonce != Nonce)
        {
            differences.Add(
                "--initial-cluster-token has no effect: it applies at the first start only, "
                + "when the cluster began with another one, or with none.");
        }

        if (Mode != later.Mode)
        {
            differences.Add(
                $"--mode was {ShardModes.NameOf(Mode)} at the first start and still applies; "
                    + $"{ShardModes.NameOf(later.Mode)} has no effect. "
                + $"A running cluster is switched with: flotilla mode {ShardModes.NameOf(later.Mode)}.");
        }

        return differences;
    }

    private static string Describe(IReadOnlyList<ClusterMember> members) =>
        string.Join(',', members.OrderBy(static m => m.Node).Select(static m => $"{m.Node}={m.Rpc}"));
}

/// <summary>Identifies a data directory, its node and its cluster.</summary>
/// <param name="Node">The node.</param>
/// <param name="Incarnation">A random id that was drawn when the directory was created; never none.</param>
/// <param name="ClusterId">The cluster; 0 while the node waits to be added to one.</param>
/// <param name="BootNumber">Counts the starts of this directory durably, from 1 on.</param>
/// <param name="HasLog">The directory has had a log, so a missing log is damage.</param>
/// <param name="Genesis">The flags of the first start, or those of the cluster that the node joined.</param>
public sealed record NodeIdentity(
    NodeId Node,
    Incarnation Incarnation,
    ulong ClusterId,
    ulong BootNumber,
    bool HasLog,
    GenesisFlags Genesis)
{
    /// <summary>Other nodes of the cluster and their addresses, as the node learned them when it joined.</summary>
    public IReadOnlyList<ClusterMember> Known { get; init; } = [];

    /// <summary>The node joined an existing cluster. It then never starts a Raft group by itself, whatever its node id is.</summary>
    public bool HasEntered { get; init; }

    /// <summary>
    /// Shards that were created after genesis and that this directory hosts, also as removed replicas.
    /// </summary>
    public IReadOnlyList<LateShard> LateShards { get; init; } = [];

    /// <summary>Retired shards that this directory hosted. It never hosts them again, and the list only grows.</summary>
    public IReadOnlyList<RetiredShard> Retired { get; init; } = [];

    /// <summary>The removed replicas that this directory has deleted, the last one of each shard. It may host these shards again.</summary>
    public IReadOnlyList<DeletedReplica> Deleted { get; init; } = [];

    /// <summary>
    /// The groups whose remaining data must be deleted on startup: retired shards, and replicas whose deletion is unfinished.
    /// </summary>
    public HashSet<GroupId> Doomed =>
    [
        .. Retired.Select(static shard => shard.Group),
        .. Deleted.Where(static replica => !replica.IsErased).Select(static replica => replica.Group),
    ];

    /// <summary>The bootstrap id that a cluster of an earlier release got when its upgrade was finished; else 0.</summary>
    public ulong AssignedBootstrapId { get; init; }

    /// <summary>Whether a start has found the directory below <see cref="FormatLevel.Oldest"/>, and has begun to convert it.</summary>
    public bool WasConverted { get; init; }

    /// <summary>The highest format level of any data in the directory (docs/operate/upgrade.md).</summary>
    public int Level { get; init; } = FormatLevel.First;
}

/// <summary>A shard that was created after genesis.</summary>
/// <param name="Shard">The shard's number.</param>
/// <param name="Group">The shard's Raft group.</param>
/// <param name="CreatedHere">This node was the shard's first and only voter. Otherwise a leader added this node.</param>
public sealed record LateShard(ShardId Shard, GroupId Group, bool CreatedHere);

/// <summary>A retired shard.</summary>
/// <param name="Shard">The shard's number.</param>
/// <param name="Group">The shard's Raft group.</param>
public sealed record RetiredShard(ShardId Shard, GroupId Group);

/// <summary>A removed replica that was deleted.</summary>
/// <param name="Shard">The replica's shard.</param>
/// <param name="Group">The replica's Raft group.</param>
/// <param name="Tombstone">What a later replica of the group must know about this one.</param>
/// <param name="IsErased">All data of the replica is gone, so any data of the group on the disk belongs to a later replica.</param>
public sealed record DeletedReplica(ShardId Shard, GroupId Group, Tombstone Tombstone, bool IsErased);

/// <summary>A data directory can't be used. The message tells the operator what is wrong and what to do.</summary>
public sealed class DataDirectoryException : IOException
{
    /// <summary>Creates it with a message for the operator.</summary>
    public DataDirectoryException(string message)
        : base(message)
    {
    }

    /// <summary>Creates it with a message for the operator and the original exception.</summary>
    public DataDirectoryException(string message, Exception inner)
        : base(message, inner)
    {
    }
}
