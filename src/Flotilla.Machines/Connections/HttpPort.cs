using Flotilla.Contracts;
using Flotilla.Machines.Sockets;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.Logging;

namespace Flotilla.Machines.Connections;

/// <summary>Where and how HTTP is served.</summary>
/// <param name="Address">
/// <c>localhost</c> means both loopback addresses, and another name all addresses that it has. Port 0 means any free one.
/// </param>
/// <param name="Connections">Counts the connections of all these addresses.</param>
/// <param name="Loops">The event loops that serve the sockets.</param>
/// <param name="Limits">Sets the server's limits.</param>
/// <param name="Loggers">Where the server logs.</param>
public sealed record HttpPort(
    HostPort Address, ConnectionLimit Connections, EventLoops Loops, Action<KestrelServerLimits> Limits, ILoggerFactory Loggers)
{
    /// <summary>Serves HTTP/2 instead of HTTP/1.1. Without TLS, clients must know that in advance (RFC 9113, section 3.3).</summary>
    public bool IsHttp2 { get; init; }

    /// <summary>Serves TLS; null for none.</summary>
    public TlsConnections? Tls { get; init; }

    /// <summary>Called first with each connection and its first bytes; returns true to take the connection over.</summary>
    public Func<TcpSocket, bool>? Take { get; init; }

    /// <summary>Counts the memory of connections whose clients do not read; null if nothing does.</summary>
    public CountUnsent? CountUnsent { get; init; }

    /// <summary>
    /// Cancelled when the listener begins to drain, some time before it stops. From then on each response closes its connection. The
    /// shutdown waits for the connections that are accepted during the drain.
    /// </summary>
    public CancellationToken Leaving { get; init; }
}

/// <summary>Called when a send has to wait for its client. The result is disposed of when the send has ended.</summary>
/// <param name="disconnect">Closes the connection. Any thread may call it.</param>
public delegate IDisposable CountUnsent(Action disconnect);

/// <summary>An open <see cref="HttpPort"/>.</summary>
public interface IHttpListener
{
    /// <summary>The addresses that the listener is bound to, with the actual port instead of 0.</summary>
    IReadOnlyList<HostPort> Addresses { get; }

    /// <summary>Stops listening. Requests in flight may finish until the token is cancelled; then their connections are aborted.</summary>
    Task StopAsync(CancellationToken cancellation);
}
