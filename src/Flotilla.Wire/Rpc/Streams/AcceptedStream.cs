using System.Net;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;

namespace Flotilla.Wire.Rpc.Streams;

/// <summary>
/// The server side of a gRPC stream between two processes that has an HTTP/2 connection to itself. A <see cref="DialledStream"/> is the
/// client side. This class does the TLS handshake, runs the stream's handler, and sends the handler's status as trailers.
/// </summary>
internal sealed class AcceptedStream : StreamConnection
{
    private const int LingerMs = 1000;
    private const int HandshakeMs = 5000;

    private static readonly byte[] ResponseHeaders = HeaderBlock.Write([new(":status", "200"), new("content-type", "application/grpc")]);

    private readonly Func<string, RpcDuplex, Task<RpcStatus>> _serve;
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly ITimer _handshakeTimeout;
    private byte[]? _trailers;

    private AcceptedStream(string target, EventLoop loop, Func<string, RpcDuplex, Task<RpcStatus>> serve)
        : base(target, RpcFraming.DefaultMaxFrameBytes, loop)
    {
        _serve = serve;

        // A client that connects and then stays silent must not hold on to its connection.
        _handshakeTimeout = Machine.Current.After(TimeSpan.FromMilliseconds(HandshakeMs), Abort);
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
        TcpSocket socket, TlsConnections? tls, EventLoop loop, Func<string, RpcDuplex, Task<RpcStatus>> serve)
    {
        var remote = socket.Remote;
        var stream = new AcceptedStream(remote.ToString(), loop, serve);
        if (!stream.TryUseSocket(socket))
        {
            return null;
        }

        // Run on the thread pool, because the handshake may read certificate files.
        _ = Machine.Current.Pool.Run(() => stream.RunAsync(tls, remote));
        return stream;
    }

    /// <summary>Called when the client has sent its last message. Does nothing, because this side may still send.</summary>
    public override void ReadToEnd()
    {
    }

    /// <inheritdoc/>
    protected override void OnHeaders(List<KeyValuePair<string, string>> headers, bool endStream)
    {
        _handshakeTimeout.Dispose();
        SendOpeningFrames([], FirstSettings(), ResponseHeaders);
        _ = ServeAsync(headers.Find(static header => header.Key == ":path").Value ?? "");
    }

    private async Task RunAsync(TlsConnections? tls, IPEndPoint? remote)
    {
        try
        {
            if (tls is not null)
            {
                await EncryptAsync(stream => tls.ShakeHandsAsync(stream, remote, Abort, Closed));
            }

            if (await SkipAsync(Preface.Length))
            {
                await ReadAsync();
            }
        }
        catch (Exception)
        {
            // Whatever a stranger sends must end this connection only.
        }

        Close();
        await _handshakeTimeout.DisposeAsync();
        _ended.TrySetResult();
    }

    private async Task ServeAsync(string path)
    {
        // Leave the event loop, because the handler may block on a lock or a file before its first read.
        await Task.Yield();
        var status = await _serve(path, Duplex);
        _trailers = HeaderBlock.Write(status.ToHeaders());
        await CompleteWritingAsync();

        // The other side closes the connection after reading the status. If this side closed it, the status might be lost.
        await Waits.Any(Ended, Machine.Current.Delay(LingerMs));
        Abort();
    }
}
