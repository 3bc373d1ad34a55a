using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Node.Operations.Joining;

/// <summary>
/// Decides which cluster a node belongs to. A new node enters a cluster by its own request (<c>--join</c>), or because an
/// operator added it at a member. The first answer counts and is durable; other clusters are refused afterwards. Thread-safe.
/// </summary>
public sealed class Invitee
{
    private readonly Lock _gate = new();
    private readonly NodeId _self;
    private readonly Incarnation _incarnation;
    private readonly Action<JoinAnswer>? _keep;
    private readonly TaskCompletionSource<NodeId> _entered = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private ulong _clusterId; // 0 while the node belongs to no cluster.

    /// <summary>For a node that waits for a cluster.</summary>
    /// <param name="self">The node.</param>
    /// <param name="incarnation">The node's data directory.</param>
    /// <param name="keep">Writes the cluster to the disk. If it throws, the node must stop.</param>
    public Invitee(NodeId self, Incarnation incarnation, Action<JoinAnswer> keep)
    {
        _self = self;
        _incarnation = incarnation;
        _keep = keep;
    }

    /// <summary>For a node that belongs to a cluster.</summary>
    /// <param name="self">The node.</param>
    /// <param name="incarnation">The node's data directory.</param>
    /// <param name="clusterId">The cluster.</param>
    public Invitee(NodeId self, Incarnation incarnation, ulong clusterId)
    {
        ArgumentOutOfRangeException.ThrowIfZero(clusterId);
        _self = self;
        _incarnation = incarnation;
        _clusterId = clusterId;
        _entered.SetResult(default);
    }

    /// <summary>
    /// Completes once the node durably belongs to a cluster. The result is the member that invited it, or none if the node asked.
    /// Fails if the disk fails.
    /// </summary>
    public Task<NodeId> Entered => _entered.Task;

    /// <summary>Enters a cluster, unless the node already belongs to one. Returns the id of the node's cluster.</summary>
    /// <param name="cluster">The cluster's data.</param>
    /// <param name="caller">The member that invited the node; none if the node asked.</param>
    /// <exception cref="IOException">The cluster could not be written to the disk.</exception>
    public ulong Enter(JoinAnswer cluster, NodeId caller)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        lock (_gate)
        {
            if (_clusterId == 0)
            {
                try
                {
                    _keep!(cluster);
                }
                catch (Exception e)
                {
                    // The disk may or may not have the cluster, so this process must stop.
                    _entered.TrySetException(e);
                    throw;
                }

                _clusterId = cluster.ClusterId;
                _entered.TrySetResult(caller);
            }

            return _clusterId;
        }
    }

    /// <summary>Why the cluster's data is wrong, or this node can't belong to the cluster; null if all is well.</summary>
    public static string? ClusterRefusal(JoinAnswer cluster)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        if (Release.Serving.RefusalAt(cluster.Level) is { } refusal)
        {
            return $"this node {refusal}";
        }

        try
        {
            var id = Genesis.ComputeId(
                cluster.Members, cluster.Shards, cluster.Replicas, cluster.Nonce, cluster.Mode, cluster.Ring, cluster.FirstLevel,
                cluster.Bootstrap);
            return id == cluster.ClusterId
                ? null
                : "it computes another cluster id from the same flags: run the same release on both";
        }
        catch (GenesisException e)
        {
            return e.Message;
        }
    }

    /// <summary>
    /// Answers a member's invitation: enters the cluster, or says why not. Succeeds too if the node already belongs to it.
    /// </summary>
    public RpcReply<Proto.AdoptReply> Adopt(Proto.AdoptRequest request)
    {
        AdoptRequestMessage message;
        try
        {
            message = JoinCodec.FromProto(request);
        }
        catch (PeerFormatException e)
        {
            return new RpcStatus(RpcCode.InvalidArgument, e.Message);
        }

        if (message.Version != PeerFrame.ProtocolVersion)
        {
            return new RpcStatus(
                RpcCode.FailedPrecondition,
                $"it speaks protocol version {PeerFrame.ProtocolVersion}, and node {message.Caller} {message.Version}: run the same "
                + "release on both");
        }

        if (message.Node != _self)
        {
            return RpcStatus.WithCode(
                RpcCode.FailedPrecondition, "wrong_node",
                $"node {_self} answers there, not {message.Node}: check the name and the address");
        }

        if (ClusterRefusal(message.Cluster) is { } refusal)
        {
            return new RpcStatus(RpcCode.FailedPrecondition, refusal);
        }

        ulong entered;
        try
        {
            entered = Enter(message.Cluster, message.Caller);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return new RpcStatus(RpcCode.Unavailable, $"it stops, since it can't write its data directory: {NoSpace.ReasonOf(e)}");
        }

        return entered == message.Cluster.ClusterId
            ? new Proto.AdoptReply { Incarnation = _incarnation.Value }
            : RpcStatus.WithCode(
                RpcCode.FailedPrecondition, "other_cluster",
                $"node {_self} belongs to another cluster ({entered:x16}; this one is {message.Cluster.ClusterId:x16}): it can enter this "
                + "one only with an empty data directory, and started with --join HOST:RPC of a node of this one");
    }
}
