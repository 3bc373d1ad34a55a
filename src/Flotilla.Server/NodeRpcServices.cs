using Flotilla.Machines.Connections;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Operations.Joining;
using Flotilla.Server.Grpc;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Protos;
using Flotilla.Wire.Rpc;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server;

/// <summary>The methods of a node's RPC port, for other nodes and for gRPC clients.</summary>
internal sealed class NodeRpcServices(
    NodeOptions options, NodeStartup startup, NodeListeners listeners, ProcessSecurity security, ILoggerFactory loggers)
{
    private readonly TaskCompletionSource<RpcServices> _services = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>
    /// The methods before the node has started: only those by which it gets a cluster. Other calls are refused until the node belongs to a
    /// cluster, and then wait for <see cref="Serve"/>.
    /// </summary>
    public RpcServices WhileStarting(Invitee invitee) => Build(invitee, served: null);

    /// <summary>Makes all ports serve requests, and continues the calls that have waited for that.</summary>
    public void Serve(Invitee invitee, Served served)
    {
        var services = Build(invitee, served);
        listeners.Serve(served, services);
        _services.SetResult(services);
    }

    private RpcServices Build(Invitee invitee, Served? served)
    {
        var services = new RpcServices(loggers)
        {
            Later = served is null ? _services.Task : null,
            Refusal = (path, connection) =>
                RefusalOfConnection(path, connection) ?? RefusalWhileLoading(path) ?? RefusalWithoutCluster(path),
            Http1Answer = () =>
                $"{listeners.Reachable(listeners.Rpc)} is where node {options.NodeId} serves other nodes and gRPC clients (RPC). "
                    + $"HTTP is served at {listeners.Reachable(listeners.Http)}. Nothing was done.",
        };
        services
            .Duplex(PeerCodec.StreamPath, AcceptPeerAsync)
            .Unary<AdoptRequest, AdoptReply>(JoinCodec.AdoptPath, AdoptRequest.Parser, (request, call) => Adopt(invitee, request, call));
        if (startup.Entry is { IsWaiting: true } entry)
        {
            services.Unary<ProbeRequest, ProbeReply>(BootstrapCodec.ProbePath, ProbeRequest.Parser, (_, _) => new(entry.AnswerProbe()));
        }

        if (served is not null)
        {
            services.Unary<JoinRequest, JoinReply>(
                JoinCodec.Path,
                JoinRequest.Parser,
                async (request, call) => await JoinRules.AnswerAsync(startup.Shell!, request, call, served));
            new KvService(served, listeners.Limits).Register(services);
        }

        return services;
    }

    // A node that waits for a cluster serves only the methods by which it can get one. Null if the call may go on.
    private RpcStatus? RefusalWithoutCluster(string path)
    {
        var helpsToFindCluster = path is JoinCodec.AdoptPath or BootstrapCodec.ProbePath or PeerCodec.StreamPath;
        return startup.IsWaiting && !helpsToFindCluster ? NotJoinedStatus() : null;
    }

    private async Task<RpcStatus> AcceptPeerAsync(RpcDuplex stream)
    {
        if (startup.Entry is { IsWaiting: true } entry)
        {
            await entry.NoteCallerAsync(stream);
            return NotJoinedStatus();
        }

        await _services.Task.Until(stream.Closed);
        return Audited(await startup.Shell!.AcceptPeerAsync(stream), PeerCodec.StreamPath, stream.Security);
    }

    private ValueTask<RpcReply<AdoptReply>> Adopt(Invitee invitee, AdoptRequest request, RpcCall call)
    {
        var reply = invitee.Adopt(request);
        _ = Audited(reply.Status, call.Path, call.Security);
        return new(reply);
    }

    /// <summary>The refusal of a node that reads its data; null afterwards. Clients try another node, and nodes wait for it.</summary>
    private RpcStatus? RefusalWhileLoading(string path)
    {
        // A node with an Entry began with an empty directory, and so has no data to read.
        if (startup.Entry is not null || listeners.NotServing() is not { } why)
        {
            return null;
        }

        var isFromNode = path is PeerCodec.StreamPath or JoinCodec.Path;
        return RpcStatus.WithCode(RpcCode.Unavailable, isFromNode ? NodeShell.NotYetCode : "not_joined", why);
    }

    /// <summary>
    /// The <c>not_joined</c> status for gRPC. Unlike the HTTP answer, it does not quote the last reply to this node's <c>--join</c>. That
    /// reply could be this same status from another waiting node, so the messages would nest.
    /// </summary>
    private RpcStatus NotJoinedStatus() => RpcStatus.WithCode(
        RpcCode.Unavailable, "not_joined",
        $"Node {options.NodeId} belongs to no cluster yet. "
            + (options.Enters ? listeners.HowToAdd : "Its /readyz says what it waits for."));

    private RpcStatus? RefusalOfConnection(string path, ConnectionSecurity connection)
    {
        // A removed node may return with a join token, which JoinRules checks.
        if (path == JoinCodec.Path && startup.Shell is { } shell && Revocations.IsOnlyRemoved(shell.Access, connection))
        {
            return null;
        }

        return PeerRules.Refusal(path, connection, options.Credentials) is { } refusal ? Audited(refusal, path, connection) : null;
    }

    /// <summary>Writes the status into the audit log, if it refuses the other process.</summary>
    private RpcStatus Audited(RpcStatus status, string path, ConnectionSecurity connection)
    {
        if (status.Code is RpcCode.Unauthenticated or RpcCode.PermissionDenied or RpcCode.FailedPrecondition)
        {
            security.Audit?.Refuse(connection.Identity, connection.From, path, status.Message);
        }

        return status;
    }
}
