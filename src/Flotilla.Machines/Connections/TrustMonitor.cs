using System.Security.Cryptography;
using Flotilla.Contracts.Security;

namespace Flotilla.Machines.Connections;

/// <summary>
/// Ends a connection whose other side shows a certificate that is no longer trusted, after the files were replaced. Otherwise whoever has a
/// stolen key could keep a connection open, and use it for ever.
/// </summary>
internal static class TrustMonitor
{
    /// <summary>Monitors the certificate files until the connection has ended. Never throws.</summary>
    /// <param name="credentials">What this process trusts. Another component must poll the files for changes.</param>
    /// <param name="set">What the process trusted when the connection began.</param>
    /// <param name="shown">The peer's certificate, in DER format; null without a trusted one.</param>
    /// <param name="end">Ends the connection.</param>
    /// <param name="closed">Cancelled when the connection has ended.</param>
    public static async Task FollowAsync(
        Credentials credentials, CertificateSet set, byte[]? shown, Action end, CancellationToken closed)
    {
        if (shown is null)
        {
            return;
        }

        try
        {
            do
            {
                await set.Superseded.WaitAsync(closed);
                set = credentials.Set;
            }
            while (set.StillTrusts(shown));
        }
        catch (OperationCanceledException)
        {
            return;
        }
        catch (CryptographicException)
        {
            // What can't be checked is not trusted.
        }

        end();
    }
}
