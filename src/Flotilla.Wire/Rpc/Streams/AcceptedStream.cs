using System.Net.Sockets;
using System.Security.Authentication;
using Flotilla.Contracts.Security;
using Flotilla.Wire.Connections;
using Flotilla.Wire.Sockets;

namespace Flotilla.Wire.Rpc.Streams;

/// <summary>The accepting end of a stream that a <see cref="DialledStream"/> has opened.</summary>
internal sealed class AcceptedStream : StreamConnection
{
    private const int LastWordsMs = 1000;
    private const int HandshakeMs = 5000;

    private static readonly byte[] Headers = HeaderBlock.Write([new(":status", "200"), new("content-type", "application/grpc")]);

    private readonly Func<string, RpcDuplex, Task<RpcStatus>> _serve;
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly GuardedTimer _patience;
    private byte[]? _trailers;

    private AcceptedStream(string target, EventLoop loop, Func<string, RpcDuplex, Task<RpcStatus>> serve)
        : base(target, RpcFraming.DefaultMaxFrameBytes, loop)
    {
        _serve = serve;
        _patience = new GuardedTimer(Abort);
    }

    /// <summary>Completes when the connection has ended.</summary>
    public Task Ended => _ended.Task;

    /// <summary>Why there is no TLS; null unless the other side was refused. Valid once the connection has ended.</summary>
    public AuthenticationException? HandshakeError { get; private set; }

    /// <inheritdoc/>
    public override RpcStatus Status => RpcStatus.Ok;

    /// <inheritdoc/>
    protected override byte[]? Trailers => _trailers;

    /// <summary>Takes over a connection that begins like a <see cref="DialledStream"/>. Null if it is already closed.</summary>
    /// <param name="socket">The connection.</param>
    /// <param name="credentials">What this side shows and trusts; null for a connection without TLS.</param>
    /// <param name="loop">Serves the connection.</param>
    /// <param name="serve">Called with the path and the open stream; returns the status that ends the stream.</param>
    public static AcceptedStream? TryBegin(
        Socket socket, Credentials? credentials, EventLoop loop, Func<string, RpcDuplex, Task<RpcStatus>> serve)
    {
        var stream = new AcceptedStream(socket.RemoteEndPoint?.ToString() ?? "?", loop, serve);
        if (!stream.Take(socket))
        {
            return null;
        }

        _ = Task.Run(() => stream.RunAsync(credentials)); // It may read the files of certificates.
        return stream;
    }

    /// <summary>The dialling end sends no more, but this end may.</summary>
    public override void ReadToEnd()
    {
    }

    /// <inheritdoc/>
    protected override void OnHeaders(List<KeyValuePair<string, string>> headers, bool endStream)
    {
        _patience.Change(Timeout.Infinite, Timeout.Infinite);
        Open([], FirstSettings(), Headers);
        _ = ServeAsync(headers.Find(static header => header.Key == ":path").Value ?? "");
    }

    private async Task RunAsync(Credentials? credentials)
    {
        // Whoever connects and then says nothing must not keep its place.
        _patience.Change(HandshakeMs, Timeout.Infinite);
        try
        {
            if (credentials is not null)
            {
                await EncryptAsync(async tls =>
                {
                    var set = credentials.Set;
                    var handshake = new ServerHandshake(set, Protocol);
                    await tls.AuthenticateAsServerAsync(handshake.Options, CancellationToken.None).ConfigureAwait(false);
                    _ = TrustWatch.FollowAsync(credentials, set, handshake.Trusted, Abort, Closed);
                    return ConnectionSecurity.Of(handshake, credentials, Security.From);
                }).ConfigureAwait(false);
            }

            if (await SkipAsync(Preface.Length).ConfigureAwait(false))
            {
                await ReadAsync().ConfigureAwait(false);
            }
        }
        catch (Exception e)
        {
            // Whatever a stranger sends must end this connection only.
            HandshakeError = e as AuthenticationException;
        }

        Close();
        _patience.Dispose();
        _ended.TrySetResult();
    }

    private async Task ServeAsync(string path)
    {
        await Task.Yield(); // A handler may wait for a lock or a file before it reads.
        var status = await _serve(path, Duplex).ConfigureAwait(false);
        _trailers = HeaderBlock.Write(status.ToHeaders());
        await CompleteWritingAsync().ConfigureAwait(false);

        // The other side closes the connection after reading the status. If this side closed it, the status might be lost.
        await Task.WhenAny(Ended, Task.Delay(LastWordsMs)).ConfigureAwait(false);
        Abort();
    }
}
