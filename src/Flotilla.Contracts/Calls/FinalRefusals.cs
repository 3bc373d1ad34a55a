using Flotilla.Contracts.Security;

namespace Flotilla.Contracts.Calls;

/// <summary>
/// Distinguishes errors that need a change of credentials, permissions or addresses from those of an outage. A caller that retries or waits
/// must stop at such an error, and must not report it as "unavailable" (hazard 103).
/// </summary>
internal static class FinalRefusals
{
    /// <summary>The error code for an endpoint whose certificate is rejected, or which has no TLS.</summary>
    public const string TlsFailed = "tls_failed";

    /// <summary>The error code for an endpoint that serves another protocol.</summary>
    public const string WrongPort = "wrong_port";

    /// <summary>Whether the cluster does not know the caller, or the caller lacks a permission. Other nodes would say the same.</summary>
    /// <param name="status">The HTTP status; 0 for gRPC, or if there was no answer.</param>
    /// <param name="code">The stable code of the error.</param>
    public static bool IsDenial(int status, string? code)
    {
        if (code is "unauthenticated" or "forbidden")
        {
            return true;
        }

        // An error of one address, such as a missing TLS, is no denial even if it has one of these statuses.
        return (status is 401 or 403) && !IsOfAddress(code);
    }

    /// <summary>Whether the error lies with the address that was called. A retry there fails again, but another address may work.</summary>
    public static bool IsOfAddress(string? code) => code is TlsFailed or WrongPort or "tls_required";

    /// <summary>Searches an exception and its inner exceptions for a TLS handshake that would fail again; null if there is none.</summary>
    public static HandshakeException? HandshakeIn(Exception? failure) => failure switch
    {
        null => null,
        HandshakeException { IsFinal: true } handshake => handshake,
        _ => HandshakeIn(failure.InnerException),
    };
}
