using System.Net;
using System.Net.Sockets;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;
using Microsoft.AspNetCore.Connections;

namespace Flotilla.Machines.Real;

/// <summary>Gives Kestrel the connections of an <see cref="Acceptor"/>.</summary>
/// <param name="limit">Counts the connections of all addresses of one server.</param>
/// <param name="loops">The event loops that serve the sockets.</param>
/// <param name="take">Called first with each connection; returns true to take the connection over.</param>
public sealed class LimitedTransport(ConnectionLimit limit, EventLoops loops, Func<TcpSocket, bool>? take = null)
    : IConnectionListenerFactory
{
    /// <summary>If true, <see cref="TlsConnections"/> starts each connection after a handshake. Otherwise it starts at once.</summary>
    public bool HasTls { get; init; }

    /// <summary>Many requests share a connection, as in HTTP/2.</summary>
    public bool IsShared { get; init; }

    /// <inheritdoc cref="HttpPort.CountUnsent"/>
    public CountUnsent? CountUnsent { get; init; }

    /// <inheritdoc/>
    public ValueTask<IConnectionListener> BindAsync(EndPoint endpoint, CancellationToken cancellationToken = default)
    {
        try
        {
            return ValueTask.FromResult<IConnectionListener>(new Listener(new Acceptor((IPEndPoint)endpoint, limit, take), Begin));
        }
        catch (SocketException e) when (e.SocketErrorCode == SocketError.AddressAlreadyInUse)
        {
            throw new AddressInUseException(e.Message, e);
        }
    }

    private LoopConnection Begin(TcpSocket accepted)
    {
        var connection = new LoopConnection(accepted, loops.Next(), IsShared) { CountUnsent = CountUnsent };
        var counted = limit.Add(
            () => connection.Abort(new ConnectionAbortedException("The connection was idle, and another one needed its place.")),
            connection.ConnectionClosed);
        connection.Features.Set(counted);
        if (!HasTls)
        {
            connection.Begin(connection.Socket);
        }

        return connection;
    }

    private sealed class Listener(Acceptor acceptor, Func<TcpSocket, ConnectionContext> begin) : IConnectionListener
    {
        public EndPoint EndPoint => acceptor.Address;

        public ValueTask<ConnectionContext?> AcceptAsync(CancellationToken cancellationToken = default) =>
            acceptor.AcceptAsync(begin, cancellationToken);

        public ValueTask UnbindAsync(CancellationToken cancellationToken = default)
        {
            acceptor.Dispose();
            return default;
        }

        public ValueTask DisposeAsync()
        {
            acceptor.Dispose();
            return default;
        }
    }
}
