using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;
using Flotilla.Wire.Rpc;

namespace Flotilla.Server;

/// <summary>Which connections may use which methods of the RPC port, which nodes and gRPC clients share.</summary>
internal static class PeerRules
{
    private const string PeerService = "/flotilla.peer.v1.Peer/";

    /// <summary>Why a call is refused; null if its connection is good enough.</summary>
    /// <param name="path">The method.</param>
    /// <param name="security">The connection.</param>
    /// <param name="credentials">The process's certificate and trusted CAs; null for no TLS.</param>
    public static RpcStatus? Refusal(string path, ConnectionSecurity security, Credentials? credentials) =>
        credentials is null || (credentials.AlsoPlain && !security.IsTls) ? null
        : !security.IsTls
            ? RpcStatus.WithCode(
                RpcCode.Unauthenticated, "tls_required", "This port speaks TLS only, and nothing was done. Use the CA of the cluster.")
        : !path.StartsWith(PeerService, StringComparison.Ordinal) || security.Identity is { Kind: not IdentityKind.User } ? null
        : RpcStatus.WithCode(
            RpcCode.PermissionDenied, "forbidden",
            $"Only nodes and routers of this cluster may call this, and the certificate {Named(security)}. "
            + "Make one with flotilla cert node.");

    private static string Named(ConnectionSecurity security) =>
        security.Refusal is { } why ? $"is refused: {why}" : $"names {security.Identity?.ToString() ?? "nobody"}";
}
