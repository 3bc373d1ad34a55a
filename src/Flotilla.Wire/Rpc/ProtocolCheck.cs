using Flotilla.Contracts;
using Flotilla.Machines.Connections;
using Flotilla.Wire.Rpc.Streams;

namespace Flotilla.Wire.Rpc;

/// <summary>
/// Detects that a gRPC client has connected to a server that does not speak HTTP/2, by inspecting the first bytes that each connection
/// receives. Such a server cannot have executed the call, but .NET's own errors do not reveal that. Thread-safe.
/// </summary>
internal sealed class ProtocolCheck
{
    /// <summary>The value of <see cref="Other"/> for a server whose first frame is GOAWAY. An HTTP/2 server begins with SETTINGS.</summary>
    public const string Http1Only = "only HTTP/1.1";

    private volatile bool _spokeHttp2;
    private volatile string? _otherProtocol;

    /// <summary>
    /// The protocol that the server of the last connection speaks instead of HTTP/2. Null if that is unknown, or if any connection so
    /// far has spoken HTTP/2.
    /// </summary>
    public string? Other => _spokeHttp2 ? null : _otherProtocol;

    /// <summary>Returns the stream to use for a new connection.</summary>
    public Stream Watch(Stream connection)
    {
        _otherProtocol = null;
        return _spokeHttp2 ? connection : new WatchedStream(connection, this);
    }

    private sealed class WatchedStream(Stream connection, ProtocolCheck check) : ConnectionStream
    {
        private bool _isChecked;

        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
            _isChecked ? connection.ReadAsync(buffer, cancellationToken) : ReadFirstAsync(buffer, cancellationToken);

        public override ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default) =>
            _isChecked ? connection.WriteAsync(buffer, cancellationToken) : WriteFirstAsync(buffer, cancellationToken);

        protected override void Dispose(bool disposing)
        {
            connection.Dispose();
            base.Dispose(disposing);
        }

        private async ValueTask WriteFirstAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellation)
        {
            try
            {
                await connection.WriteAsync(buffer, cancellation);
            }
            catch (IOException)
            {
                // The server may have answered and closed already. The error is ignored, so that the first read can still see that
                // answer and identify the protocol. If there is no answer, the read fails too.
            }
        }

        private async ValueTask<int> ReadFirstAsync(Memory<byte> buffer, CancellationToken cancellation)
        {
            var count = await connection.ReadAsync(buffer, cancellation);
            var otherProtocol = buffer.Span[..count] switch
            {
                // An HTTP/2 frame begins with three bytes of length and its type. A server's first frame is shorter than 64 KiB (RFC 9113,
                // section 4.2), so its first byte is 0. A GOAWAY frame of 8 bytes is how Kestrel refuses HTTP/2 on an HTTP/1.1 port.
                [not 0, ..] => OtherProtocol.NameOf(buffer.Span[..count]),
                [0, 0, 8, (byte)FrameType.GoAway, ..] => Http1Only,
                _ => null,
            };
            if (otherProtocol is not null)
            {
                check._otherProtocol = otherProtocol;
                throw new IOException("the server does not speak HTTP/2");
            }

            if (count > 0)
            {
                _isChecked = true;
                check._spokeHttp2 = true;
            }

            return count;
        }
    }
}
