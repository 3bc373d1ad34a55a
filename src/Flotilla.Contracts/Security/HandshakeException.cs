using System.Security.Authentication;

namespace Flotilla.Contracts.Security;

/// <summary>TLS with another process did not begin, so nothing was sent to it.</summary>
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
