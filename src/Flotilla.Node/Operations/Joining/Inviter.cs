using System.Collections.Concurrent;
using Flotilla.Contracts;
using Flotilla.Contracts.Calls;
using Flotilla.Contracts.Security;
using Flotilla.Raft;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Node.Operations.Joining;

/// <summary>The result of an invitation.</summary>
/// <param name="Code"><see cref="ChangeCode.Done"/> if the node durably belongs to this cluster, perhaps since long ago. Else the
/// reason.</param>
/// <param name="Detail">Without success: the reason and what to do, in words.</param>
internal sealed record InvitationResult(ChangeCode Code, string? Detail);

/// <summary>
/// Invites nodes to this cluster when an operator adds them. The <see cref="Invitee"/> there answers, and enters the cluster if it has
/// none. The node that bootstraps a cluster also uses this class to invite the other initial nodes. Thread-safe.
/// </summary>
/// <param name="self">This node.</param>
/// <param name="cluster">Returns the cluster's data.</param>
/// <param name="credentials">This process's certificate and trusted CAs; null for no TLS.</param>
internal sealed class Inviter(NodeId self, Func<JoinAnswer> cluster, Credentials? credentials = null)
{
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(3);

    private readonly ConcurrentDictionary<(NodeId Node, string Address), Task<InvitationResult>> _calls = [];

    /// <summary>
    /// Invites a node. Null if it does not answer within <paramref name="timeout"/>. The attempt then continues, and the next
    /// call returns its result.
    /// </summary>
    public async Task<InvitationResult?> TellAsync(NodeId node, string address, TimeSpan timeout)
    {
        var key = (node, address);
        var call = _calls.GetOrAdd(
            key, static (key, inviter) => Machine.Current.Pool.Run(() => inviter.CallAsync(key.Node, key.Address)), this);
        await ((Task)call).Within(timeout).Quietly();
        if (!call.IsCompleted)
        {
            return null;
        }

        _calls.TryRemove(KeyValuePair.Create(key, call));
        return await call;
    }

    private async Task<InvitationResult> CallAsync(NodeId node, string address)
    {
        if (!HostPort.TryParse(address, out var target, out var problem))
        {
            return new InvitationResult(ChangeCode.Unreachable, $"node {node} can't be reached: {problem}");
        }

        try
        {
            using var channel = new RpcChannel(target, new RpcChannelOptions { Credentials = credentials });
            var request = JoinCodec.ToProto(new AdoptRequestMessage(PeerFrame.ProtocolVersion, node, self, cluster()));
            _ = await channel.UnaryAsync(JoinCodec.AdoptPath, request, Proto.AdoptReply.Parser, CallTimeout);
            return new InvitationResult(ChangeCode.Done, null);
        }
        catch (RpcException e)
        {
            var message = e.Status.Message is { Length: > 0 } statusMessage ? statusMessage : e.Message;
            return e.Status.FlotillaCode switch
            {
                "wrong_node" => new InvitationResult(ChangeCode.WrongNode, $"at {address} {message}"),
                "other_cluster" => new InvitationResult(ChangeCode.OtherCluster, $"at {address} {message}"),
                var code when FinalRefusals.IsDenial(status: 0, code) || FinalRefusals.HandshakeIn(e) is not null => new InvitationResult(
                    ChangeCode.WrongNode, $"the process at {address} can't be trusted as node {node}: {message}. Check its --certs"),
                _ => new InvitationResult(
                    ChangeCode.Unreachable,
                    $"node {node} can't be reached at {address}: {message}. Start it there with --join, or check its address"),
            };
        }
    }
}
