using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Topology.Descriptors;
using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Wire.Peers;

/// <summary>A new node asks a member for the cluster's data.</summary>
/// <param name="Version">The protocol version.</param>
/// <param name="Node">The new node.</param>
/// <param name="Incarnation">The new node's data directory.</param>
public sealed record JoinRequestMessage(uint Version, NodeId Node, Incarnation Incarnation)
{
    /// <summary>The release of the new node.</summary>
    public Release Release { get; init; } = Release.Serving;
}

/// <summary>
/// All that a node needs to join a cluster: the settings with which the cluster began, and its present nodes. The cluster id is a hash of
/// these initial settings; "the hash" below means that id. The <i>ring</i> assigns hash slots to shards, and a <i>format level</i> is a
/// version of the data formats.
/// </summary>
/// <param name="ClusterId">The cluster id: the hash of the initial flags and the nonce.</param>
/// <param name="Members">The initial nodes with their first addresses, which are a part of the hash.</param>
/// <param name="Shards">The initial number of shards.</param>
/// <param name="Replicas">The replicas that a shard should have.</param>
/// <param name="Nonce">A random number of the first node; 0 if the cluster began with several nodes, or before nonces existed.</param>
/// <param name="Nodes">The nodes that the answering member knows, with their present RPC addresses.</param>
public sealed record JoinAnswer(
    ulong ClusterId, IReadOnlyList<ClusterMember> Members, int Shards, int Replicas, ulong Nonce, IReadOnlyList<ClusterMember> Nodes)
{
    /// <summary>The initial mode of the shards. A part of the hash, unless it was raft.</summary>
    public ShardMode Mode { get; init; } = ShardMode.Raft;

    /// <summary>The initial version of the ring. A part of the hash, unless it was the first version.</summary>
    public int Ring { get; init; } = Topology.Ring.First;

    /// <summary>
    /// The initial format level (<see cref="Genesis.LevelOf"/>). A part of the hash if it was above
    /// level 3.
    /// </summary>
    public int FirstLevel { get; init; } = FormatLevel.First;

    /// <summary>The bootstrap of the cluster, whose id is a part of the hash; null for a cluster of an earlier release.</summary>
    public Bootstrap? Bootstrap { get; init; }

    /// <inheritdoc cref="Hello.AssignedBootstrapId"/>
    public ulong AssignedBootstrapId { get; init; }

    /// <summary>The highest format level of the cluster's shards.</summary>
    public int Level { get; init; } = FormatLevel.First;
}

/// <summary>A member invites a node that belongs to no cluster.</summary>
/// <param name="Version">The protocol version.</param>
/// <param name="Node">The node that the operator named.</param>
/// <param name="Caller">The member.</param>
/// <param name="Cluster">The member's cluster.</param>
public sealed record AdoptRequestMessage(uint Version, NodeId Node, NodeId Caller, JoinAnswer Cluster);

/// <summary>
/// Encodes and decodes the calls <c>Join</c> and <c>Adopt</c>, by which a node joins a cluster. Checks everything that it reads,
/// as <see cref="PeerCodec"/> does.
/// </summary>
public static class JoinCodec
{
    /// <summary>The method by which a new node asks a member.</summary>
    public const string Path = "/flotilla.peer.v1.Peer/Join";

    /// <summary>The method by which a member invites a node.</summary>
    public const string AdoptPath = "/flotilla.peer.v1.Peer/Adopt";

    private const int MaxNodes = 10_000;

    /// <summary>Encodes a new node's request.</summary>
    public static Proto.JoinRequest ToProto(JoinRequestMessage request)
    {
        ArgumentNullException.ThrowIfNull(request);
        return new Proto.JoinRequest
        {
            ProtocolVersion = request.Version,
            NodeId = request.Node.Value,
            Incarnation = request.Incarnation.Value,
            OldestLevel = (uint)request.Release.Oldest,
            NewestLevel = (uint)request.Release.Newest,
            Release = request.Release.Name,
        };
    }

    /// <summary>Encodes a member's answer.</summary>
    public static Proto.JoinReply ToProto(JoinAnswer answer)
    {
        ArgumentNullException.ThrowIfNull(answer);
        var proto = new Proto.JoinReply
        {
            ClusterId = answer.ClusterId,
            Shards = (uint)answer.Shards,
            Replicas = (uint)answer.Replicas,
            Nonce = answer.Nonce,
            Mode = (uint)answer.Mode,
            Level = (uint)answer.Level,
            Ring = (uint)answer.Ring,
            FirstLevel = (uint)answer.FirstLevel,
            BootstrapId = answer.Bootstrap?.Id ?? 0,
            AssignedBootstrapId = answer.AssignedBootstrapId,
        };
        proto.FirstNodes.AddRange((answer.Bootstrap?.FirstNodes ?? []).Select(BootstrapCodec.ToProto));
        proto.Members.AddRange(answer.Members.Select(Member));
        proto.Nodes.AddRange(answer.Nodes.Select(Member));
        return proto;
    }

    /// <summary>Decodes a new node's request.</summary>
    /// <exception cref="PeerFormatException">The request is invalid.</exception>
    public static JoinRequestMessage FromProto(Proto.JoinRequest proto)
    {
        ArgumentNullException.ThrowIfNull(proto);
        return new JoinRequestMessage(proto.ProtocolVersion, Check.Node(proto.NodeId), new Incarnation(proto.Incarnation))
        {
            Release = HelloCodec.ReleaseOf(proto.OldestLevel, proto.NewestLevel, proto.Release),
        };
    }

    /// <summary>Decodes a member's answer.</summary>
    /// <exception cref="PeerFormatException">The answer is invalid.</exception>
    public static JoinAnswer FromProto(Proto.JoinReply proto)
    {
        ArgumentNullException.ThrowIfNull(proto);
        Check.That(proto.ClusterId != 0, "an answer names no cluster");
        Check.That(proto.Members.Count <= MaxNodes && proto.Nodes.Count <= MaxNodes, "an answer names too many nodes");
        Check.That(proto.FirstNodes.Count <= MaxNodes, "an answer names too many first nodes");
        Check.That(proto.Mode is >= (uint)ShardMode.Raft and <= (uint)ShardMode.Async, "an answer names a mode in which no cluster begins");
        return new JoinAnswer(
            proto.ClusterId,
            [.. proto.Members.Select(Member)],
            Check.Between(proto.Shards, 1, Genesis.MaxShards, "the number of shards is out of range"),
            Check.Between(proto.Replicas, 1, int.MaxValue, "the number of replicas is out of range"),
            proto.Nonce,
            [.. proto.Nodes.Select(Member)])
        {
            Mode = (ShardMode)proto.Mode,
            AssignedBootstrapId = proto.AssignedBootstrapId,
            Bootstrap = proto.BootstrapId == 0 ? null : new(proto.BootstrapId, [.. proto.FirstNodes.Select(BootstrapCodec.FromProto)]),
            Ring = ReadRingVersion(proto.Ring),
            FirstLevel = ReadFormatLevel(proto.FirstLevel),
            Level = ReadFormatLevel(proto.Level),
        };
    }

    /// <summary>Encodes an invitation.</summary>
    public static Proto.AdoptRequest ToProto(AdoptRequestMessage request)
    {
        ArgumentNullException.ThrowIfNull(request);
        return new Proto.AdoptRequest
        {
            ProtocolVersion = request.Version,
            NodeId = request.Node.Value,
            Caller = request.Caller.Value,
            Cluster = ToProto(request.Cluster),
        };
    }

    /// <summary>Decodes an invitation.</summary>
    /// <exception cref="PeerFormatException">The invitation is invalid.</exception>
    public static AdoptRequestMessage FromProto(Proto.AdoptRequest proto)
    {
        ArgumentNullException.ThrowIfNull(proto);
        Check.That(proto.Cluster is not null, "an adoption names no cluster");
        return new AdoptRequestMessage(proto.ProtocolVersion, Check.Node(proto.NodeId), Check.Node(proto.Caller), FromProto(proto.Cluster));
    }

    // Earlier releases send no ring version. It then arrives as 0, which means the first version.
    private static int ReadRingVersion(uint version) => Check.Between(
        Math.Max(version, (uint)Topology.Ring.First), Topology.Ring.First, Topology.Ring.Newest,
        "the ring is of a version that is not known here");

    // Earlier releases send no format level. It then arrives as 0, which means the first level.
    private static int ReadFormatLevel(uint level) =>
        Check.Between(Math.Max(level, FormatLevel.First), FormatLevel.First, FormatLevel.Max, "a format level is out of range");

    private static Proto.JoinNode Member(ClusterMember member) => new() { NodeId = member.Node.Value, RpcAddress = member.Rpc };

    private static ClusterMember Member(Proto.JoinNode proto) => new(Check.Node(proto.NodeId), Check.Name(proto.RpcAddress));
}
