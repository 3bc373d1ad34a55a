using System.Security.Cryptography;
using Flotilla.Contracts.Security;

namespace Flotilla.Machines.Connections;

/// <summary>
/// Closes a TLS connection when the peer's certificate is no longer trusted because this node's certificate files were replaced.
/// Otherwise someone with a stolen key could keep a connection open, and use it forever.
/// </summary>
internal static class TrustMonitor
{
    /// <summary>Monitors the certificate files until the connection has ended. Never throws.</summary>
    /// <param name="credentials">What this process trusts. Another component must poll the files for changes.</param>
    /// <param name="trusted">What the process trusted when the connection began.</param>
    /// <param name="peerCertificate">The peer's certificate, in DER format; null without a trusted one.</param>
    /// <param name="end">Ends the connection.</param>
    /// <param name="closed">Cancelled when the connection has ended.</param>
    public static async Task FollowAsync(
        Credentials credentials, CertificateSet trusted, byte[]? peerCertificate, Action end, CancellationToken closed)
    {
        if (peerCertificate is null)
        {
            return;
        }

        try
        {
            // Each time that the certificate files are replaced, check the peer against the new ones.
            do
            {
                await trusted.Superseded.WaitAsync(closed);
                trusted = credentials.Set;
            }
            while (trusted.StillTrusts(peerCertificate));
        }
        catch (OperationCanceledException)
        {
            return;
        }
        catch (CryptographicException)
        {
            // A certificate that can't be checked counts as untrusted, so the connection ends.
        }

        end();
    }
}
