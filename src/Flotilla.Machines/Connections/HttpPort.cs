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
/// <param name="Loops">Serve the sockets.</param>
/// <param name="Limits">Sets the server's limits.</param>
/// <param name="Loggers">Where the server logs.</param>
public sealed record HttpPort(
    HostPort Address, ConnectionLimit Connections, EventLoops Loops, Action<KestrelServerLimits> Limits, ILoggerFactory Loggers)
{
    /// <summary>HTTP/2 instead of HTTP/1.1; without TLS with prior knowledge (RFC 9113, section 3.3).</summary>
    public bool IsHttp2 { get; init; }

    /// <summary>Serves TLS; null for none.</summary>
    public TlsConnections? Tls { get; init; }

    /// <summary>Called first with each connection and its first bytes; returns true to take the connection over.</summary>
    public Func<TcpSocket, bool>? Take { get; init; }

    /// <summary>
    /// Cancelled before the shutdown, when responses begin to close their connections. The shutdown waits for connections made after that.
    /// </summary>
    public CancellationToken Leaving { get; init; }
}

/// <summary>An open <see cref="HttpPort"/>.</summary>
public interface IHttpListener
{
    /// <summary>The addresses that the listener is bound to, with the actual port instead of 0.</summary>
    IReadOnlyList<HostPort> Addresses { get; }

    /// <summary>Stops listening. Requests in flight may finish until the token is cancelled; then their connections are aborted.</summary>
    Task StopAsync(CancellationToken cancellation);
}
