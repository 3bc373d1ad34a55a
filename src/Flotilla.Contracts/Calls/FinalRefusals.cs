using Flotilla.Contracts.Security;

namespace Flotilla.Contracts.Calls;

/// <summary>
/// Distinguishes errors that need a change of credentials, permissions or addresses from those of an outage. A caller that retries or waits
/// must stop at such an error, and must not report it as "unavailable" (hazard 103).
/// </summary>
internal static class FinalRefusals
{
    /// <summary>The code of an endpoint whose certificate is rejected, or which has no TLS.</summary>
    public const string TlsFailed = "tls_failed";

    /// <summary>The code of an endpoint that serves another protocol.</summary>
    public const string WrongPort = "wrong_port";

    /// <summary>Whether the cluster does not know the caller, or the caller lacks a permission. Other nodes would say the same.</summary>
    /// <param name="status">The HTTP status; 0 for gRPC, or if there was no answer.</param>
    /// <param name="code">The stable code of the error.</param>
    public static bool IsDenial(int status, string? code) =>
        code is "unauthenticated" or "forbidden" || (status is 401 or 403 && !IsOfAddress(code));

    /// <summary>Whether no retry at the same address helps. Another address may work.</summary>
    public static bool IsOfAddress(string? code) => code is TlsFailed or WrongPort or "tls_required";

    /// <summary>The cause of a failure if that is a TLS handshake which would fail again; else null.</summary>
    public static HandshakeException? HandshakeIn(Exception? failure) => failure switch
    {
        null => null,
        HandshakeException { IsFinal: true } handshake => handshake,
        _ => HandshakeIn(failure.InnerException),
    };
}
