using System.Security.Authentication;

namespace Flotilla.Contracts.Security;

/// <summary>A TLS handshake with another process has failed or was not attempted, so no request was sent.</summary>
/// <param name="message">Which process, and why.</param>
/// <param name="isFinal">See <see cref="IsFinal"/>.</param>
internal sealed class HandshakeException(string message, bool isFinal) : AuthenticationException(message)
{
    /// <summary>
    /// Another try would end in the same way: a certificate is refused, or the other process has no TLS. False if the connection
    /// broke, as it does when a process stops.
    /// </summary>
    public bool IsFinal => isFinal;

    /// <summary>The other process has shown a certificate, and this process has refused it.</summary>
    public bool IsCertificateRefused { get; init; }
}
