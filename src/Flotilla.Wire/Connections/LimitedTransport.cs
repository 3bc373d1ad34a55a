using System.Net;
using System.Net.Sockets;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets;
using Microsoft.Extensions.Logging;

namespace Flotilla.Wire.Connections;

/// <summary>Gives Kestrel the connections of an <see cref="Acceptor"/>.</summary>
/// <param name="limit">Counts the connections of all addresses of one server.</param>
/// <param name="loggers">Where the connections log.</param>
/// <param name="take">As for the acceptor.</param>
public sealed class LimitedTransport(ConnectionLimit limit, ILoggerFactory loggers, Func<Socket, bool>? take = null)
    : IConnectionListenerFactory
{
    /// <inheritdoc/>
    public ValueTask<IConnectionListener> BindAsync(EndPoint endpoint, CancellationToken cancellationToken = default)
    {
        try
        {
            var log = loggers.CreateLogger("Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets");
            return ValueTask.FromResult<IConnectionListener>(new Listener(new Acceptor(endpoint, limit, take), limit, log));
        }
        catch (SocketException e) when (e.SocketErrorCode == SocketError.AddressAlreadyInUse)
        {
            throw new AddressInUseException(e.Message, e);
        }
    }

    private sealed class Listener(Acceptor acceptor, ConnectionLimit limit, ILogger log) : IConnectionListener
    {
        private readonly SocketConnectionContextFactory _connections = new(new SocketConnectionFactoryOptions(), log);

        public EndPoint EndPoint => acceptor.Address;

        public ValueTask<ConnectionContext?> AcceptAsync(CancellationToken cancellationToken = default) =>
            acceptor.AcceptAsync(Begin, cancellationToken);

        public ValueTask UnbindAsync(CancellationToken cancellationToken = default)
        {
            acceptor.Dispose();
            return default;
        }

        public ValueTask DisposeAsync()
        {
            acceptor.Dispose();
            _connections.Dispose();
            return default;
        }

        private ConnectionContext Begin(Socket accepted)
        {
            var connection = _connections.Create(accepted);
            connection.Features.Set(limit.Add(
                () => connection.Abort(new ConnectionAbortedException("The connection was idle, and another one needed its place.")),
                connection.ConnectionClosed));
            return connection;
        }
    }
}
