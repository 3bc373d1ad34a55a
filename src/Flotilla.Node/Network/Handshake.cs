using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;
using Flotilla.Raft;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Network;

/// <summary>The other process can't be a peer. The message gives the reason, for the logs of both processes.</summary>
internal class HandshakeException(string message) : Exception(message)
{
    /// <summary>The RPC status with which the other process is refused.</summary>
    public RpcStatus ToStatus() => this switch
    {
        SecondProcessException => RpcStatus.WithCode(RpcCode.FailedPrecondition, SecondProcessException.Code, Message),
        OtherClusterException => RpcStatus.WithCode(RpcCode.FailedPrecondition, OtherClusterException.Code, Message),
        NotYetException => RpcStatus.WithCode(RpcCode.Unavailable, NotYetException.Code, Message),
        ImpostorException => new RpcStatus(RpcCode.PermissionDenied, Message),
        _ => new RpcStatus(RpcCode.FailedPrecondition, Message),
    };
}

/// <summary>The other process belongs to another cluster.</summary>
internal sealed class OtherClusterException(string message) : HandshakeException(message)
{
    /// <summary>The stable code of this refusal.</summary>
    public const string Code = "other_cluster";
}

/// <summary>The other process's certificate names somebody else.</summary>
internal sealed class ImpostorException(string message) : HandshakeException(message);

/// <summary>Another process with a copy of the same data directory is already connected, and answers.</summary>
internal sealed class SecondProcessException(string message) : HandshakeException(message)
{
    /// <summary>The stable code with which the second process is refused.</summary>
    public const string Code = "second_process";
}

/// <summary>The other process runs, and will accept the stream later.</summary>
internal sealed class NotYetException(string message) : HandshakeException(message)
{
    /// <summary>The stable code of this refusal.</summary>
    public const string Code = NodeShell.NotYetCode;

    /// <summary>Nothing is wrong, so no operator needs to know.</summary>
    public bool IsRoutine { get; init; }
}

/// <summary>Exchanges the first frame in each direction, which names the process and its cluster.</summary>
internal static class Handshake
{
    /// <summary>
    /// The connecting side: sends its Hello and waits for the other one. The caller checks whether it is the expected node.
    /// </summary>
    public static async Task<Hello> DialAsync(RpcDuplex stream, Hello self, ClusterGuard guard, CancellationToken cancellation)
    {
        try
        {
            await SendHelloAsync(stream, self, guard, cancellation);
        }
        catch (RpcException closed) when (closed.Failure == RpcFailure.Closed)
        {
            // A refusal may end the stream before the flush returns. Its reason can still be read.
        }

        if (!await stream.WaitToReadAsync(cancellation))
        {
            var reason = stream.Status.Message ?? "it closed the stream without giving a reason";
            if (stream.Status.FlotillaCode == OtherClusterException.Code)
            {
                guard.NoteContact(stream.Target);
            }

            throw stream.Status.FlotillaCode switch
            {
                SecondProcessException.Code => new SecondProcessException(reason),
                NotYetException.Code => new NotYetException(reason),
                _ => new HandshakeException(reason),
            };
        }

        var remote = Read(stream);
        guard.Check(remote, self);
        return remote.IsRouter
            ? throw new HandshakeException($"router {remote.Node} answers there: give the RPC address of a node")
            : remote;
    }

    /// <summary>Waits for the Hello of the process that has connected, whichever cluster it belongs to.</summary>
    public static async Task<Hello> ReceiveAsync(RpcDuplex stream, CancellationToken cancellation) =>
        await stream.WaitToReadAsync(cancellation) ? Read(stream) : throw new HandshakeException("it closed the stream without a Hello");

    /// <summary>Sends this process's Hello.</summary>
    public static async Task SendHelloAsync(RpcDuplex stream, Hello self, ClusterGuard guard, CancellationToken cancellation)
    {
        var hello = self with { AssignedBootstrapId = guard.AssignedBootstrapId };
        stream.Write(PeerCodec.ToProto(new PeerFrame { ClusterId = self.ClusterId, Hello = hello }));
        await stream.FlushAsync(cancellation);
    }

    /// <summary>
    /// Why the other side's certificate does not fit its Hello; null if it does, and on a connection without TLS. A node may also
    /// speak as a router, which can do less.
    /// </summary>
    public static string? Impostor(Hello remote, ConnectionSecurity security)
    {
        if (!security.IsTls)
        {
            return null;
        }

        var fits = security.Identity switch
        {
            { Kind: IdentityKind.Node, Name: var name } => remote.IsRouter || name == remote.Node.Value,
            { Kind: IdentityKind.Router } => remote.IsRouter,
            _ => false,
        };
        return fits ? null : Mismatch(remote.IsRouter ? "router" : "node", remote.Node, security.Identity);
    }

    private static string Mismatch(string kind, NodeId name, Identity? identity) =>
        $"it says that it is {kind} {name}, and its certificate names {identity?.ToString() ?? "nobody"}: "
            + $"make one with {ShellLine.Of($"flotilla cert {kind}", name.Value)}";

    private static Hello Read(RpcDuplex stream)
    {
        var frame = new PeerFrame();
        if (stream.TryRead(out var bytes))
        {
            try
            {
                PeerCodec.Decode(bytes, frame);
            }
            catch (PeerFormatException e)
            {
                throw new HandshakeException($"its first frame is malformed ({e.Message}): is this the RPC port of a Flotilla node?");
            }
        }

        if (frame.Hello is not { } hello)
        {
            throw new HandshakeException("its first frame is not a Hello: is this the RPC port of a Flotilla node?");
        }

        if (hello.Version != PeerFrame.ProtocolVersion)
        {
            throw new HandshakeException(
                $"node {hello.Node} speaks protocol version {hello.Version}, this one {PeerFrame.ProtocolVersion}: "
                    + "run the same release on both");
        }

        return hello;
    }
}
