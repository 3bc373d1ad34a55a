using System.Formats.Asn1;
using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Flotilla.Contracts.Security;

/// <summary>
/// The server side of one TLS handshake. The client may present a certificate. An untrusted certificate does not close the connection: the
/// client is then unauthenticated, and the response to its request says why.
/// </summary>
/// <param name="set">The certificate that this side presents, and the CAs that it trusts.</param>
/// <param name="protocols">The protocols to accept, the best one first.</param>
internal sealed class ServerHandshake(CertificateSet set, params IEnumerable<SslApplicationProtocol> protocols)
{
    /// <summary>Whom the client's certificate names; null without a trusted one.</summary>
    public Identity? Identity { get; private set; }

    /// <summary>The client's certificate, in DER format; null without a trusted one.</summary>
    public byte[]? Trusted { get; private set; }

    /// <summary>When the client's certificate was issued.</summary>
    public DateTimeOffset Made { get; private set; }

    /// <summary>Why the client's certificate is not trusted; null if it is, or if there is none.</summary>
    public string? Refusal { get; private set; }

    /// <summary>The options for the handshake.</summary>
    public SslServerAuthenticationOptions Options => new()
    {
        ServerCertificateContext = set.Own,
        ApplicationProtocols = [.. protocols],
        ClientCertificateRequired = true, // Only asks for a certificate, because the callback below also accepts none.
        CertificateChainPolicy = set.Policy(),
        EnabledSslProtocols = SslProtocols.Tls12 | SslProtocols.Tls13,
        AllowRenegotiation = false,
        AllowTlsResume = false, // A resumed session would reuse the certificate of an earlier handshake.
#pragma warning disable CA5359 // Accepting every certificate is safe here, because an untrusted one gives the client no identity.
        RemoteCertificateValidationCallback = (_, certificate, chain, errors) =>
        {
            if (certificate is X509Certificate2 shown)
            {
                RecordCertificate(shown, chain, errors == SslPolicyErrors.None);
            }

            return true;
        },
#pragma warning restore CA5359
    };

    private void RecordCertificate(X509Certificate2 shown, X509Chain? chain, bool isTrusted)
    {
        try
        {
            Made = DateOfMaking.Of(shown);
            if (!isTrusted)
            {
                Identity = null;
                Trusted = null;
                Refusal = set.RefusalOf(shown, chain);
                return;
            }

            Identity = Security.Identity.Of(shown);
            Trusted = shown.RawData;
            Refusal = Identity is null ? "it names no user, node or router (URI:user:NAME among its alternative names)" : null;
        }
        catch (Exception e) when (e is CryptographicException or AsnContentException or FormatException)
        {
            Refusal = $"it can't be read: {e.Message}";
        }
    }
}
