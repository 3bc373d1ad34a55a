using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;

namespace Flotilla.Wire.Rpc.Streams;

/// <summary>A loop's socket as a stream for TLS. Writing never waits.</summary>
/// <param name="socket">The socket.</param>
/// <param name="writer">Sends what is written.</param>
internal sealed class SocketStream(LoopSocket socket, SocketWriter writer) : ConnectionStream
{
    /// <inheritdoc/>
    public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
        socket.ReadAsync(buffer, cancellationToken);

    /// <inheritdoc/>
    public override ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
    {
        writer.Send(buffer.Span);
        return default;
    }

    /// <inheritdoc/>
    public override void Write(byte[] buffer, int offset, int count) => writer.Send(buffer.AsSpan(offset, count));

    /// <inheritdoc/>
    public override void Write(ReadOnlySpan<byte> buffer) => writer.Send(buffer);
}
