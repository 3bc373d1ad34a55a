using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;

namespace Flotilla.Contracts.Security;

/// <summary>Connects to a process, with TLS if there are credentials.</summary>
internal static class TlsDial
{
    /// <summary>Opens a connection, and runs the TLS handshake if the credentials call for one.</summary>
    /// <param name="to">The server's address.</param>
    /// <param name="credentials">Null for a plain connection.</param>
    /// <param name="protocol">The protocol to speak.</param>
    /// <param name="timeout">The limit for connecting. The handshake then gets the same time again.</param>
    /// <param name="cancellation">Cancels the call.</param>
    /// <param name="time">Measures the time limits; null for this machine's clock.</param>
    /// <returns>The socket, and the TLS stream over it; null for a plain connection.</returns>
    /// <exception cref="SocketException">No address was reached, as in <see cref="Dial"/>.</exception>
    /// <exception cref="HandshakeException">The other side has no TLS, or its certificate is refused.</exception>
    public static async ValueTask<(Socket Socket, SslStream? Tls)> ConnectAsync(
        HostPort to, Credentials? credentials, SslApplicationProtocol protocol, TimeSpan timeout, CancellationToken cancellation,
        TimeProvider? time = null)
    {
        ThrowIfTokenIsExposed(to, credentials);
        var socket = await Dial.ConnectAsync(to, timeout, cancellation, time).ConfigureAwait(false);
        if (credentials is null or { IsPlain: true })
        {
            return (socket, null);
        }

        var handshake = new ClientHandshake(to, credentials, protocol);
        var tls = new SslStream(StreamOf(socket));
        using var deadline = new TimeLimit(timeout, time ?? TimeProvider.System, cancellation);
        try
        {
            await tls.AuthenticateAsClientAsync(handshake.Options, deadline.Token).ConfigureAwait(false);
            return (socket, tls);
        }
        catch (Exception e) when (e is IOException or AuthenticationException or OperationCanceledException or ObjectDisposedException)
        {
            await tls.DisposeAsync().ConfigureAwait(false);
            cancellation.ThrowIfCancellationRequested();
            if (e is OperationCanceledException or ObjectDisposedException)
            {
                throw new SocketException((int)SocketError.TimedOut, $"no TLS handshake within {timeout.TotalSeconds:0.###} s");
            }

            var mayFallBackToPlain = credentials.AlsoPlain && handshake.MayBePlain;
            if (!mayFallBackToPlain)
            {
                throw handshake.Explain(e);
            }

            // The other side seems to have no TLS, and this process allows that, so it connects again without TLS.
            return (await Dial.ConnectAsync(to, timeout, cancellation, time).ConfigureAwait(false), null);
        }
    }

    /// <summary>
    /// Returns a <see cref="SocketsHttpHandler.ConnectCallback"/> that connects with TLS if there are credentials. The URLs of the HTTP
    /// client still start with <c>http://</c>.
    /// </summary>
    public static Func<SocketsHttpConnectionContext, CancellationToken, ValueTask<Stream>> ForHttp(
        Credentials? credentials, SslApplicationProtocol protocol, TimeSpan timeout, TimeProvider? time = null) =>
        async (context, cancellation) =>
        {
            var to = new HostPort(context.DnsEndPoint.Host, context.DnsEndPoint.Port);
            var (socket, tls) = await ConnectAsync(to, credentials, protocol, timeout, cancellation, time).ConfigureAwait(false);
            return tls ?? (Stream)StreamOf(socket);
        };

    /// <exception cref="HandshakeException">The connection would carry a token to another machine without TLS.</exception>
    public static void ThrowIfTokenIsExposed(HostPort to, Credentials? credentials)
    {
        if (credentials is { IsPlain: true } && !to.IsLoopback)
        {
            throw new HandshakeException($"a token is sent to other machines only with TLS, so {to} needs TLS", isFinal: true);
        }
    }

    // Wraps a socket that has just connected. It may be closed already: after a pause of the process, the connect timeout can fire just
    // as the connect succeeds. That case is reported like any other failure to connect.
    private static NetworkStream StreamOf(Socket socket)
    {
        try
        {
            return new NetworkStream(socket, ownsSocket: true);
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException)
        {
            socket.Dispose();
            throw new SocketException((int)SocketError.ConnectionAborted, "the connection was closed as soon as it was open");
        }
    }
}
