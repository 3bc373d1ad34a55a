using System.Net;
using System.Net.Security;
using System.Security.Authentication;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Real;
using Flotilla.Machines.Sockets;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Core.Features;
using Microsoft.Extensions.Logging;

namespace Flotilla.Machines.Connections;

/// <summary>
/// Lets one port accept connections with and without TLS. Distinguishes them by their first byte, and gives each a
/// <see cref="ConnectionSecurity"/>. The application refuses plaintext connections where TLS is required, and can explain why.
/// </summary>
/// <remarks>Kestrel's own TLS can't be used without its host, and accepts no plaintext connections on the same port.</remarks>
/// <param name="credentials">The certificate that the listener presents, and the CAs that it trusts.</param>
/// <param name="protocol">The application protocol (ALPN); null for a protocol that has no name in TLS.</param>
/// <param name="log">Gets the reasons of failed handshakes.</param>
public sealed partial class TlsConnections(Credentials credentials, SslApplicationProtocol? protocol, ILogger log)
{
    /// <summary>The first byte of a TLS connection: a record with a handshake (RFC 8446, section 5.1).</summary>
    internal const byte FirstByte = 22;

    private static readonly TimeSpan HandshakeTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan GracePeriod = TimeSpan.FromSeconds(1);

    /// <summary>Installs this as connection middleware on a Kestrel address, which must use <see cref="LimitedTransport"/>.</summary>
    public void Use(ListenOptions listen)
    {
        ArgumentNullException.ThrowIfNull(listen);
        listen.Use(next => context => ServeAsync(context, next));
    }

    /// <summary>Runs a TLS handshake if the client begins one. Returns the stream to use: TLS, or else the socket itself.</summary>
    /// <param name="socket">The connection.</param>
    /// <param name="from">The client's address.</param>
    /// <param name="endAsUntrusted">Ends the connection when its certificate is no longer trusted.</param>
    /// <param name="closed">Cancelled when the connection has ended.</param>
    /// <exception cref="IOException">The connection is broken.</exception>
    /// <exception cref="AuthenticationException">The handshake has failed, which is logged.</exception>
    public async Task<(Stream Stream, ConnectionSecurity Security)> AcceptAsync(
        LoopSocket socket, IPEndPoint? from, Action endAsUntrusted, CancellationToken closed)
    {
        ArgumentNullException.ThrowIfNull(socket);
        socket.IsAside = true; // A handshake is slow, so it runs on the thread pool instead of the event loop.
        try
        {
            if (await socket.PeekAsync() != FirstByte)
            {
                return (socket, new ConnectionSecurity { From = from?.Address });
            }

            using var timeout = socket.AbortAfter((int)HandshakeTimeout.TotalMilliseconds);
            var tls = new SslStream(socket);
            _ = closed.UnsafeRegister(_ => tls.Dispose(), null);
            var security = await ShakeHandsAsync(tls, from, endAsUntrusted, closed);
            return (tls, security);
        }
        finally
        {
            socket.IsAside = false;
        }
    }

    private async Task ServeAsync(ConnectionContext context, ConnectionDelegate next)
    {
        var connection = (LoopConnection)context;
        var lifetime = context.Features.Get<IConnectionLifetimeNotificationFeature>();
        try
        {
            // A client may connect long before it sends its first byte. A shutdown must not wait for that, so it aborts the socket.
            await using var abortOnShutdown =
                lifetime?.ConnectionClosedRequested.UnsafeRegister(_ => connection.Socket.Abort(), null) ?? default;
            var (stream, security) = await AcceptAsync(
                connection.Socket, context.RemoteEndPoint as IPEndPoint, CloseGracefully, context.ConnectionClosed);
            context.Features.Set(security);
            context.Features.Set<ITlsApplicationProtocolFeature>(stream is SslStream tls ? new NegotiatedProtocol(tls) : null);
            connection.Begin(stream);
        }
        catch (Exception e) when (e is AuthenticationException or IOException or ObjectDisposedException)
        {
            return; // The client is gone or was refused, or the listener stops.
        }

        await next(context);

        void CloseGracefully()
        {
            lifetime?.RequestClose();

            // Let the request in flight finish, since the client may just be renewing its certificate too. Then abort the connection,
            // because a streaming request such as a watch would never finish.
            _ = Task.Delay(GracePeriod, context.ConnectionClosed).ContinueWith(
                _ => context.Abort(new ConnectionAbortedException("The client's certificate is no longer trusted.")),
                TaskScheduler.Default);
        }
    }

    /// <summary>Begins TLS as the server. Calls <paramref name="end"/> when the client's certificate is no longer trusted.</summary>
    /// <exception cref="AuthenticationException">The handshake has failed, which is logged.</exception>
    internal async Task<ConnectionSecurity> ShakeHandsAsync(SslStream tls, IPEndPoint? from, Action end, CancellationToken closed)
    {
        var certificates = credentials.Set;
        var handshake = new ServerHandshake(certificates, protocol is { } name ? [name] : []);
        try
        {
            await tls.AuthenticateAsServerAsync(handshake.Options, CancellationToken.None);
        }
        catch (AuthenticationException e)
        {
            var reason = e.GetBaseException().Message;
            HandshakeFailed(log, from, reason);
            credentials.Refused?.Invoke(null, from?.Address, "TLS handshake", reason);
            throw;
        }

        // Runs in the background for as long as the connection is open.
        _ = TrustMonitor.FollowAsync(credentials, certificates, handshake.Trusted, ReportAndEnd, closed);
        return ConnectionSecurity.Of(handshake, credentials, from?.Address);

        void ReportAndEnd()
        {
            TrustHasEnded(log, from);
            credentials.Refused?.Invoke(
                handshake.Identity, from?.Address, "TLS connection", "Its certificate is not from a CA that is trusted now.");
            end();
        }
    }

    [LoggerMessage(
        EventId = 5013, Level = LogLevel.Information,
        Message = "The connection of {Client} was closed: its certificate is not from a CA that is trusted now")]
    private static partial void TrustHasEnded(ILogger log, object? client);

    [LoggerMessage(
        EventId = 5012, Level = LogLevel.Information, Message = "The TLS handshake with {Client} failed, and nothing was done: {Reason}")]
    private static partial void HandshakeFailed(ILogger log, object? client, string reason);

    private sealed class NegotiatedProtocol(SslStream tls) : ITlsApplicationProtocolFeature
    {
        public ReadOnlyMemory<byte> ApplicationProtocol => tls.NegotiatedApplicationProtocol.Protocol;
    }
}
