using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;

namespace Flotilla.Contracts.Security;

/// <summary>The client side of one TLS handshake, which can explain why the handshake failed.</summary>
/// <param name="to">Whom to reach.</param>
/// <param name="credentials">What this side shows and trusts.</param>
/// <param name="protocols">The protocols to offer, the best one first.</param>
internal sealed class ClientHandshake(HostPort to, Credentials credentials, params IEnumerable<SslApplicationProtocol> protocols)
{
    private readonly CertificateSet _set = credentials.Set;
    private string? _objection;
    private bool _hasCertificate;

    /// <summary>The other side has shown no certificate: perhaps it has no TLS.</summary>
    public bool MayBePlain => !_hasCertificate;

    /// <summary>The options for the handshake.</summary>
    public SslClientAuthenticationOptions Options => new()
    {
        TargetHost = to.Host,
        ApplicationProtocols = [.. protocols],
        ClientCertificateContext = _set.Own,
        CertificateChainPolicy = _set.Policy(),
        RemoteCertificateValidationCallback = (_, certificate, chain, errors) => IsTrusted(certificate as X509Certificate2, chain, errors),
    };

    /// <summary>The error for a handshake that failed.</summary>
    public HandshakeException Explain(Exception error)
    {
        var cause = error.GetBaseException().Message;
        var message = _objection switch
        {
            { } why => $"the certificate of {to} is refused: {why}",
            _ when cause.Contains("no application protocol", StringComparison.Ordinal) =>
                $"{to} serves another protocol: a node has one port for HTTP, and another for gRPC and other nodes (RPC)",
            _ => $"{to} does not speak TLS, or ended the handshake: {cause}",
        };
        return new(message, isFinal: error is AuthenticationException) { IsCertificateRefused = _objection is not null };
    }

    private bool IsTrusted(X509Certificate2? certificate, X509Chain? chain, SslPolicyErrors errors)
    {
        _hasCertificate = certificate is not null;
        if (certificate is null)
        {
            return false;
        }

        // The addresses of nodes change, so the host name need not match if the cluster's own CA names a node or router.
        var isOfCluster = _set.Authorities is not null && Identity.Of(certificate) is { Kind: IdentityKind.Node or IdentityKind.Router };
        _objection = errors switch
        {
            SslPolicyErrors.None => null,
            SslPolicyErrors.RemoteCertificateNameMismatch => isOfCluster ? null : $"it is for other names than {to.Host}",
            _ => _set.RefusalOf(certificate, chain),
        };
        _objection ??= isOfCluster ? credentials.Revocations?.Invoke(Identity.Of(certificate)!.Value, DateOfMaking.Of(certificate)) : null;
        return _objection is null;
    }
}
