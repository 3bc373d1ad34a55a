using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;
using Flotilla.Wire.Rpc;

namespace Flotilla.Server;

/// <summary>
/// Decides which connections may call which methods of the RPC port. Nodes and gRPC clients share that port, but with TLS only nodes and
/// routers may call the peer service.
/// </summary>
internal static class PeerRules
{
    private const string PeerService = "/flotilla.peer.v1.Peer/";

    /// <summary>Why a call is refused; null if its connection is good enough.</summary>
    /// <param name="path">The method.</param>
    /// <param name="security">The connection.</param>
    /// <param name="credentials">The process's certificate and trusted CAs; null for no TLS.</param>
    public static RpcStatus? Refusal(string path, ConnectionSecurity security, Credentials? credentials)
    {
        if (credentials is null || (credentials.AlsoPlain && !security.IsTls))
        {
            return null;
        }

        if (!security.IsTls)
        {
            return RpcStatus.WithCode(
                RpcCode.Unauthenticated, "tls_required", "This port speaks TLS only, and nothing was done. Use the CA of the cluster.");
        }

        var isPeerMethod = path.StartsWith(PeerService, StringComparison.Ordinal);
        var isNodeOrRouter = security.Identity is { Kind: not IdentityKind.User };
        if (!isPeerMethod || isNodeOrRouter)
        {
            return null;
        }

        return RpcStatus.WithCode(
            RpcCode.PermissionDenied, "forbidden",
            $"Only nodes and routers of this cluster may call this, and the certificate {DescribeCertificate(security)}. "
            + "Make one with flotilla cert node.");
    }

    private static string DescribeCertificate(ConnectionSecurity security) =>
        security.Refusal is { } why ? $"is refused: {why}" : $"names {security.Identity?.ToString() ?? "nobody"}";
}
