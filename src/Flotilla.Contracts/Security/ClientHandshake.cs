using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;

namespace Flotilla.Contracts.Security;

/// <summary>The client side of one TLS handshake, which can explain why the handshake failed.</summary>
/// <param name="to">The server's address.</param>
/// <param name="credentials">The certificate that this side presents, and the CAs that it trusts.</param>
/// <param name="protocols">The protocols to offer, the best one first.</param>
internal sealed class ClientHandshake(HostPort to, Credentials credentials, params IEnumerable<SslApplicationProtocol> protocols)
{
    private readonly CertificateSet _certificates = credentials.Set;
    private string? _refusal; // Why the server's certificate was refused; null if it was not.
    private bool _peerHasCertificate;

    /// <summary>Whether the server has presented no certificate, so that it may not support TLS at all.</summary>
    public bool MayBePlain => !_peerHasCertificate;

    /// <summary>The options for the handshake.</summary>
    public SslClientAuthenticationOptions Options => new()
    {
        TargetHost = to.Host,
        ApplicationProtocols = [.. protocols],
        ClientCertificateContext = _certificates.Own,
        CertificateChainPolicy = _certificates.Policy(),
        RemoteCertificateValidationCallback = (_, certificate, chain, errors) => IsTrusted(certificate as X509Certificate2, chain, errors),
    };

    /// <summary>The error for a handshake that failed.</summary>
    public HandshakeException Explain(Exception error)
    {
        var cause = error.GetBaseException().Message;
        var message = _refusal switch
        {
            { } why => $"the certificate of {to} is refused: {why}",
            _ when cause.Contains("no application protocol", StringComparison.Ordinal) =>
                $"{to} serves another protocol: a node has one port for HTTP, and another for gRPC and other nodes (RPC)",
            _ => $"{to} does not speak TLS, or ended the handshake: {cause}",
        };
        return new(message, isFinal: error is AuthenticationException) { IsCertificateRefused = _refusal is not null };
    }

    private bool IsTrusted(X509Certificate2? certificate, X509Chain? chain, SslPolicyErrors errors)
    {
        _peerHasCertificate = certificate is not null;
        if (certificate is null)
        {
            return false;
        }

        // The addresses of nodes change, so the host name need not match if the cluster's own CA names a node or router.
        var isOfCluster = _certificates.Authorities is not null
            && Identity.Of(certificate) is { Kind: IdentityKind.Node or IdentityKind.Router };
        _refusal = errors switch
        {
            SslPolicyErrors.None => null,
            SslPolicyErrors.RemoteCertificateNameMismatch => isOfCluster ? null : $"it is for other names than {to.Host}",
            _ => _certificates.RefusalOf(certificate, chain),
        };
        if (_refusal is null && isOfCluster)
        {
            _refusal = credentials.Revocations?.Invoke(Identity.Of(certificate)!.Value, DateOfMaking.Of(certificate));
        }

        return _refusal is null;
    }
}
