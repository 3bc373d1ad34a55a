using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;
using Microsoft.Extensions.Logging;

namespace Flotilla.Wire.Rpc.Streams;

/// <summary>
/// Picks the streams of other processes out of the connections that the RPC port accepts, and serves each as an
/// <see cref="AcceptedStream"/>, which bypasses Kestrel. Tracks the open streams, so that it can close them on shutdown. Thread-safe.
/// </summary>
/// <param name="serve">Handles a stream of a path, and returns the status that ends it.</param>
/// <param name="credentials">What the listener shows and trusts; null for no TLS.</param>
/// <param name="loops">Serve the streams.</param>
/// <param name="log">Gets the reasons of failed handshakes.</param>
internal sealed class StreamListener(
    Func<string, RpcDuplex, Task<RpcStatus>> serve, Credentials? credentials, EventLoops loops, ILogger log)
{
    private const int MaxStreamsPerLoop = 256;

    private const int MaxPeekBytes = 4 << 10;

    private readonly TlsConnections? _tls = credentials is null ? null : new(credentials, StreamConnection.Protocol, log);
    private readonly List<AcceptedStream> _open = [];
    private bool _stopped;

    /// <summary>
    /// How many streams get priority over all clients. Further ones are served, and counted, like any other client. A peer opens a stream
    /// for each loop, so the limit grows with the loops, as long as it leaves seven eighths of the file descriptors to others.
    /// </summary>
    private long MaxStreams => Math.Clamp(Machine.Current.MaxOpenFiles / 8, MaxStreamsPerLoop, MaxStreamsPerLoop * loops.All.Count);

    /// <summary>
    /// Takes over a connection that was just accepted, if it begins like a <see cref="DialledStream"/>. If not, nothing of it is read.
    /// </summary>
    public bool TryTake(TcpSocket accepted)
    {
        Span<byte> firstBytes = stackalloc byte[MaxPeekBytes];
        var peekedBytes = accepted.Receive(firstBytes, peeks: true, out _);
        firstBytes = firstBytes[..Math.Max(0, peekedBytes)];
        var isTls = _tls is not null && DialledStream.BeginsTls(firstBytes);
        if (!isTls && !firstBytes.StartsWith(DialledStream.Sign))
        {
            return false;
        }

        lock (_open)
        {
            if (_stopped || _open.Count >= MaxStreams)
            {
                return false;
            }

            if (AcceptedStream.TryBegin(accepted, isTls ? _tls : null, loops.Next(), serve) is { } stream)
            {
                _open.Add(stream);
                _ = ForgetAsync(stream);
            }

            return true;
        }
    }

    /// <summary>Accepts no more streams, and closes the open ones when <paramref name="cancellation"/> is cancelled.</summary>
    public async Task StopAsync(CancellationToken cancellation)
    {
        AcceptedStream[] open;
        lock (_open)
        {
            _stopped = true;
            open = [.. _open];
        }

        var ended = Waits.All(open.Select(static stream => stream.Ended));

        // Wait until the streams have ended by themselves, or until the cancellation. Then close those that are left.
        await ended.Until(cancellation).Quietly();
        foreach (var stream in open)
        {
            stream.Abort();
        }

        await ended;
    }

    private async Task ForgetAsync(AcceptedStream stream)
    {
        await stream.Ended;
        lock (_open)
        {
            _open.Remove(stream);
        }
    }
}
