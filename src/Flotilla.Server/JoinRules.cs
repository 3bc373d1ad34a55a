using Flotilla.Contracts.Security;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Server.Grpc;
using Flotilla.Wire.Protos;
using Flotilla.Wire.Rpc;

namespace Flotilla.Server;

/// <summary>
/// Answers nodes that join. When access control is on, a new node gets no replicas until an operator adds it, or until it shows a token
/// of a user with the <c>operate</c> permission. A removed node can't even join before then.
/// </summary>
internal static class JoinRules
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(1);

    /// <summary>Tells a node about this cluster.</summary>
    public static async Task<RpcReply<JoinReply>> AnswerAsync(
        NodeShell shell, JoinRequest request, RpcCall call, Served served)
    {
        var authorizer = served.Authorizer;
        var isRemoved = Revocations.IsOnlyRemoved(shell.Access, call.Security);
        var identity = isRemoved ? call.Security.Certificate?.Identity : call.Security.Identity;
        var auditedAction = $"join of node {request.NodeId}";
        if (call.Security.IsTls && identity != new Identity(IdentityKind.Node, request.NodeId))
        {
            var who = identity?.ToString() ?? "nobody";
            var mismatch = $"The certificate names {who}, and the node calls itself {request.NodeId}.";
            authorizer?.NoteRefusal(who, call.PeerAddress, auditedAction, mismatch);
            return KvStatus.Of(Problems.Forbidden, mismatch);
        }

        if (authorizer is not null && BearerToken.Of(call.Header("authorization")) is { } token)
        {
            var caller = authorizer.Identify(last: null, call.Security, token, call.PeerAddress);
            if (!caller.Has(PermissionKind.Operate))
            {
                // --auth log usually only logs a refusal. Here it must refuse, because the node would stay admitted under --auth on.
                var reason = caller.Problem ?? $"{caller} needs the operate permission to add a node.";
                authorizer.NoteRefusal(caller.ToString(), caller.From, auditedAction, reason);
                return KvStatus.Of(Problems.Forbidden, reason);
            }

            var admitted = await served.Cluster.Users.AdmitAsync(request.NodeId, Timeout);
            authorizer.Note(caller, auditedAction, Problems.StatusOf(admitted.Code));
            if (admitted.Code != Wire.Peers.ChangeCode.Done)
            {
                return KvStatus.Of(Problems.NoQuorum, admitted.Detail ?? "The node could not be admitted now.");
            }
        }

        if (call.Security.Refusal is { } why)
        {
            var reason = $"The certificate is refused: {why}.";
            authorizer?.NoteRefusal(identity?.ToString() ?? "nobody", call.PeerAddress, auditedAction, reason);
            return KvStatus.Of(Problems.Forbidden, reason);
        }

        var reply = shell.Join(request);
        if (reply.Status is { Code: RpcCode.FailedPrecondition, Message: { } refusal })
        {
            authorizer?.NoteRefusal(identity?.ToString() ?? "nobody", call.PeerAddress, auditedAction, refusal);
        }

        return reply;
    }
}
