using System.IO.Pipelines;
using System.Net;
using System.Net.Security;
using System.Security.Authentication;
using Flotilla.Contracts.Security;
using Flotilla.Wire.Sockets;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Core.Features;
using Microsoft.Extensions.Logging;

namespace Flotilla.Wire.Connections;

/// <summary>
/// Lets one port of a listener take connections with and without TLS. It tells them apart by their first byte, and gives each a
/// <see cref="ConnectionSecurity"/>. The application refuses plain ones where TLS is required, and can say so.
/// </summary>
/// <remarks>Kestrel's own TLS can't be used without its host, and takes no plain connections on the same port.</remarks>
/// <param name="credentials">What the listener shows and trusts.</param>
/// <param name="protocol">The protocol that it speaks; null for one without a name in TLS.</param>
/// <param name="log">Gets the reasons of failed handshakes.</param>
public sealed partial class TlsConnections(Credentials credentials, SslApplicationProtocol? protocol, ILogger log)
{
    /// <summary>The first byte of a TLS connection: a record with a handshake (RFC 8446, section 5.1).</summary>
    internal const byte FirstByte = 22;

    private static readonly TimeSpan HandshakePatience = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan Farewell = TimeSpan.FromSeconds(1);

    /// <summary>Adds this to an address.</summary>
    public void Use(ListenOptions listen)
    {
        ArgumentNullException.ThrowIfNull(listen);
        listen.Use(next => context => ServeAsync(context, next));
    }

    /// <summary>Begins TLS on a loop's socket, if its client does. Returns the stream to use until the connection is closed.</summary>
    /// <param name="socket">The connection.</param>
    /// <param name="from">The client's address.</param>
    /// <param name="closed">Cancelled when the connection has ended.</param>
    /// <exception cref="IOException">The connection is broken.</exception>
    /// <exception cref="AuthenticationException">The handshake has failed, which is logged.</exception>
    public async Task<(Stream Stream, ConnectionSecurity Security)> AcceptAsync(
        LoopSocket socket, IPEndPoint? from, CancellationToken closed)
    {
        ArgumentNullException.ThrowIfNull(socket);
        socket.IsAside = true;
        try
        {
            if (await socket.PeekAsync().ConfigureAwait(false) != FirstByte)
            {
                return (socket, new ConnectionSecurity { From = from?.Address });
            }

            using var patience = socket.AbortAfter((int)HandshakePatience.TotalMilliseconds);
            var tls = new SslStream(socket);
            _ = closed.UnsafeRegister(_ => tls.Dispose(), null);
            return (tls, await ShakeHandsAsync(tls, from, socket.Abort, closed, CancellationToken.None).ConfigureAwait(false));
        }
        finally
        {
            socket.IsAside = false;
        }
    }

    private async Task ServeAsync(ConnectionContext context, ConnectionDelegate next)
    {
        var from = context.RemoteEndPoint as IPEndPoint;

        // A client may open a connection before it needs it.
        var isStopping = context.Features.Get<IConnectionLifetimeNotificationFeature>()?.ConnectionClosedRequested ?? default;
        using var life = CancellationTokenSource.CreateLinkedTokenSource(context.ConnectionClosed, isStopping);
        try
        {
            var input = context.Transport.Input;
            var first = await input.ReadAsync(life.Token).ConfigureAwait(false);
            var isTls = !first.Buffer.IsEmpty && first.Buffer.FirstSpan[0] == FirstByte;
            input.AdvanceTo(first.Buffer.Start);
            if (!isTls)
            {
                context.Features.Set(new ConnectionSecurity { From = from?.Address });
                await next(context).ConfigureAwait(false);
                return;
            }

            var plain = context.Transport;
            await using var tls = new SslStream(new TransportStream(plain));
            life.CancelAfter(HandshakePatience);
            var security = await ShakeHandsAsync(tls, from, EndAsUntrusted, context.ConnectionClosed, life.Token).ConfigureAwait(false);
            context.Features.Set(security);
            context.Features.Set<ITlsApplicationProtocolFeature>(new Negotiated(tls));
            context.Transport = new TlsPipe(tls);
            try
            {
                await next(context).ConfigureAwait(false);
                await context.Transport.Output.CompleteAsync().ConfigureAwait(false);
                await context.Transport.Input.CompleteAsync().ConfigureAwait(false);
            }
            finally
            {
                context.Transport = plain;
            }

            void EndAsUntrusted()
            {
                context.Features.Get<IConnectionLifetimeNotificationFeature>()?.RequestClose();

                // The request under way may be that of a client whose files are new, too. A watch would never end.
                _ = Task.Delay(Farewell, context.ConnectionClosed).ContinueWith(
                    _ => context.Abort(new ConnectionAbortedException("The client's certificate is no longer trusted.")),
                    TaskScheduler.Default);
            }
        }
        catch (Exception e) when (e is AuthenticationException or IOException or OperationCanceledException or ConnectionResetException)
        {
            // The client is gone or was refused, or the listener stops.
        }
    }

    private async Task<ConnectionSecurity> ShakeHandsAsync(
        SslStream tls, IPEndPoint? from, Action end, CancellationToken closed, CancellationToken cancellation)
    {
        var set = credentials.Set;
        var handshake = new ServerHandshake(set, protocol is { } name ? [name] : []);
        try
        {
            await tls.AuthenticateAsServerAsync(handshake.Options, cancellation).ConfigureAwait(false);
        }
        catch (AuthenticationException e)
        {
            HandshakeFailed(log, from, e.InnerException?.Message ?? e.Message);
            throw;
        }

        _ = TrustWatch.FollowAsync(credentials, set, handshake.Trusted, EndAsUntrusted, closed);
        return ConnectionSecurity.Of(handshake, credentials, from?.Address);

        void EndAsUntrusted()
        {
            TrustHasEnded(log, from);
            end();
        }
    }

    [LoggerMessage(
        EventId = 5013, Level = LogLevel.Information,
        Message = "The connection of {Client} was closed: its certificate is not from a CA that is trusted now")]
    private static partial void TrustHasEnded(ILogger log, object? client);

    [LoggerMessage(
        EventId = 5012, Level = LogLevel.Information, Message = "The TLS handshake with {Client} failed, and nothing was done: {Reason}")]
    internal static partial void HandshakeFailed(ILogger log, object? client, string reason);

    private sealed class Negotiated(SslStream tls) : ITlsApplicationProtocolFeature
    {
        public ReadOnlyMemory<byte> ApplicationProtocol => tls.NegotiatedApplicationProtocol.Protocol;
    }

    private sealed class TlsPipe(SslStream tls) : IDuplexPipe
    {
        public PipeReader Input { get; } = PipeReader.Create(tls, new StreamPipeReaderOptions(leaveOpen: true));

        public PipeWriter Output { get; } = PipeWriter.Create(tls, new StreamPipeWriterOptions(leaveOpen: true));
    }

    /// <summary>A transport as a stream, for <see cref="SslStream"/>.</summary>
    private sealed class TransportStream(IDuplexPipe transport) : ConnectionStream
    {
        private readonly Stream _input = transport.Input.AsStream(leaveOpen: true);

        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
            _input.ReadAsync(buffer, cancellationToken);

        public override async ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
        {
            await transport.Output.WriteAsync(buffer, cancellationToken).ConfigureAwait(false);
        }
    }
}
