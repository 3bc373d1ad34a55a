using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;
using Microsoft.Extensions.Logging;

namespace Flotilla.Wire.Rpc.Streams;

/// <summary>The streams of one listener that have a connection of their own. Thread-safe.</summary>
/// <param name="serve">Handles a stream of a path, and returns the status that ends it.</param>
/// <param name="credentials">What the listener shows and trusts; null for no TLS.</param>
/// <param name="loops">Serve the streams.</param>
/// <param name="log">Gets the reasons of failed handshakes.</param>
internal sealed class StreamListener(
    Func<string, RpcDuplex, Task<RpcStatus>> serve, Credentials? credentials, EventLoops loops, ILogger log)
{
    /// <summary>How many streams get priority over all clients. Further ones are served, and counted, like any other client.</summary>
    private const int Most = 256;

    private const int MostPeeked = 4 << 10;

    private readonly TlsConnections? _tls = credentials is null ? null : new(credentials, StreamConnection.Protocol, log);
    private readonly List<AcceptedStream> _open = [];
    private bool _stopped;

    /// <summary>
    /// Takes over a connection that was just accepted, if it begins like a <see cref="DialledStream"/>. If not, nothing of it is read.
    /// </summary>
    public bool TryTake(TcpSocket accepted)
    {
        Span<byte> begin = stackalloc byte[MostPeeked];
        begin = begin[..Math.Max(0, accepted.Receive(begin, peeks: true, out _))];
        var isTls = _tls is not null && DialledStream.BeginsTls(begin);
        if (!isTls && !begin.StartsWith(DialledStream.Sign))
        {
            return false;
        }

        lock (_open)
        {
            if (_stopped || _open.Count >= Most)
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
