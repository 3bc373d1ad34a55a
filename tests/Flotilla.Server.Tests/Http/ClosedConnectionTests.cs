using System.Buffers;
using Flotilla.Server.Http;

namespace Flotilla.Server.Tests.Http;

/// <summary>A response to a client that has left is no internal error.</summary>
public sealed class ClosedConnectionTests
{
    [Fact]
    public void The_failure_of_a_write_to_a_pipe_without_buffers_is_told_apart_from_a_bug()
    {
        Assert.True(HttpExchange.IsWriteToClosedConnection(Record.Exception(static () => new ClosedPipe().Write("ready"u8))!));
        Assert.False(HttpExchange.IsWriteToClosedConnection(Record.Exception(static () => "ready"[6..])!));
    }

    private sealed class ClosedPipe : IBufferWriter<byte>
    {
        public void Advance(int count) => Assert.Equal(0, count);

        public Memory<byte> GetMemory(int sizeHint = 0) => default;

        public Span<byte> GetSpan(int sizeHint = 0) => default;
    }
}
