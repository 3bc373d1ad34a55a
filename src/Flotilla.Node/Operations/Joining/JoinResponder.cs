using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Shards;
using Flotilla.Storage.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Operations.Joining;

/// <summary>Answers a <see cref="JoinRequester"/>: tells new nodes what they need to enter this cluster.</summary>
/// <param name="options">The node's options.</param>
/// <param name="state">How the cluster began.</param>
/// <param name="cluster">Its nodes.</param>
/// <param name="transport">The streams to them.</param>
internal sealed class JoinResponder(NodeOptions options, NodeState state, ClusterState cluster, PeerTransport transport)
{
    /// <summary>All that a new node needs.</summary>
    public JoinAnswer Introduction
    {
        get
        {
            // Leave out the data directories of first nodes that have started already. If one of them is empty again, it was restored
            // from an image, and must not start the shards a second time.
            var flags = state.Flags with { Bootstrap = state.Flags.Bootstrap?.WithoutStarted(node => !cluster.DirectoryOf(node).IsNone) };
            var nodes = cluster.Nodes
                .Where(static node => node.Value.Rpc is not null)
                .Select(static node => new ClusterMember(node.Key, node.Value.Rpc!));
            return Describe(flags, [.. nodes], cluster.Level) with { AssignedBootstrapId = transport.Guard.AssignedBootstrapId };
        }
    }

    /// <summary>Describes a cluster to a node that enters it.</summary>
    /// <param name="flags">How the cluster began.</param>
    /// <param name="nodes">The cluster's present nodes.</param>
    /// <param name="level">The cluster's present format level.</param>
    public static JoinAnswer Describe(GenesisFlags flags, IReadOnlyList<ClusterMember> nodes, int level) =>
        new(flags.ComputeId(), flags.Members, flags.Shards, flags.Replicas, flags.Nonce, nodes)
        {
            Mode = flags.Mode,
            Ring = flags.Ring,
            FirstLevel = flags.Level,
            Bootstrap = flags.Bootstrap,
            Level = level,
        };

    /// <summary>Answers a new node, unless another node has the same name.</summary>
    public RpcReply<Wire.Protos.JoinReply> Answer(Wire.Protos.JoinRequest request)
    {
        try
        {
            var message = JoinCodec.FromProto(request);
            return Refusal(message) is { } reason ? new RpcStatus(RpcCode.FailedPrecondition, reason) : JoinCodec.ToProto(Introduction);
        }
        catch (PeerFormatException e)
        {
            return new RpcStatus(RpcCode.InvalidArgument, e.Message);
        }
    }

    /// <summary>Why the requesting node may not join; null if it may.</summary>
    private string? Refusal(JoinRequestMessage request)
    {
        if (request.Version != PeerFrame.ProtocolVersion)
        {
            return $"it speaks protocol version {PeerFrame.ProtocolVersion}, and this node {request.Version}: run the same release on both";
        }

        if (request.Release.RefusalAt(cluster.Level) is { } refusal)
        {
            return $"node {request.Node} {refusal}";
        }

        if (request.Node == options.NodeId)
        {
            return $"it calls itself {request.Node} too: give this node another --node-id";
        }

        if (transport.LinkOf(request.Node)?.Session is { } connected && connected.Remote.Incarnation != request.Incarnation)
        {
            return $"another process is already running as {request.Node}, from another data directory: stop it, "
                + "or give this node another --node-id";
        }

        return null;
    }
}
