using System.Net;
using System.Net.Sockets;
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

    /// <inheritdoc/>
    public override RpcStatus Status => RpcStatus.Ok;

    /// <inheritdoc/>
    protected override byte[]? Trailers => _trailers;

    /// <summary>Takes over a connection that begins like a <see cref="DialledStream"/>. Null if it is already closed.</summary>
    /// <param name="socket">The connection.</param>
    /// <param name="tls">Begins TLS; null for a connection without TLS.</param>
    /// <param name="loop">Serves the connection.</param>
    /// <param name="serve">Called with the path and the open stream; returns the status that ends the stream.</param>
    public static AcceptedStream? TryBegin(
        Socket socket, TlsConnections? tls, EventLoop loop, Func<string, RpcDuplex, Task<RpcStatus>> serve)
    {
        var from = socket.RemoteEndPoint as IPEndPoint;
        var stream = new AcceptedStream(from?.ToString() ?? "?", loop, serve);
        if (!stream.Take(socket))
        {
            return null;
        }

        _ = Task.Run(() => stream.RunAsync(tls, from)); // It may read the files of certificates.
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

    private async Task RunAsync(TlsConnections? tls, IPEndPoint? from)
    {
        // Whoever connects and then says nothing must not keep its place.
        _patience.Change(HandshakeMs, Timeout.Infinite);
        try
        {
            if (tls is not null)
            {
                await EncryptAsync(stream => tls.ShakeHandsAsync(stream, from, Abort, Closed)).ConfigureAwait(false);
            }

            if (await SkipAsync(Preface.Length).ConfigureAwait(false))
            {
                await ReadAsync().ConfigureAwait(false);
            }
        }
        catch (Exception)
        {
            // Whatever a stranger sends must end this connection only.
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
