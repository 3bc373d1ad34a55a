using System.Buffers;
using System.Net;
using System.Net.Sockets;
using Flotilla.Machines;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Real;
using Flotilla.Machines.Sockets;
using Microsoft.AspNetCore.Connections;

namespace Flotilla.Wire.Tests.Sockets;

public sealed class LoopConnectionTests : IAsyncDisposable
{
    private readonly Socket _client = new(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
    private readonly LoopConnection _connection;

    public LoopConnectionTests()
    {
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        _client.Connect(listener.LocalEndpoint);
        _connection = new LoopConnection(KernelSocket.Of(listener.AcceptSocket()), Machine.Current.SharedLoops.Next(), isShared: false);
        _connection.Begin(_connection.Socket);
    }

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    public async ValueTask DisposeAsync()
    {
        _client.Dispose();
        await _connection.DisposeAsync();
    }

    [Fact]
    public async Task All_that_was_written_arrives_before_the_end()
    {
        var sent = new byte[8 << 20];
        new Random(1).NextBytes(sent);
        _connection.Transport.Output.Write(sent);
        var closed = _connection.DisposeAsync();
        using var received = new MemoryStream();
        await new NetworkStream(_client).CopyToAsync(received, Cancel);
        await closed;
        Assert.True(sent.AsSpan().SequenceEqual(received.ToArray()));
    }

    [Fact]
    public async Task An_abort_is_an_error_for_the_client_and_not_the_end_of_an_answer()
    {
        _connection.Abort(new ConnectionAbortedException());
        await Assert.ThrowsAsync<SocketException>(async () => await _client.ReceiveAsync(new byte[1], Cancel));
        await Assert.ThrowsAsync<ConnectionAbortedException>(async () => await _connection.Transport.Input.ReadAsync(Cancel));
    }

    [Fact]
    public async Task A_client_that_leaves_is_noticed_although_nobody_reads()
    {
        var closed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        await using var registration = _connection.ConnectionClosed.Register(closed.SetResult);
        _client.Dispose();
        await closed.Task.WaitAsync(TimeSpan.FromSeconds(60), Cancel);
    }

    [Fact]
    public async Task Bytes_that_come_one_by_one_share_a_buffer()
    {
        var input = _connection.Transport.Input;
        for (var length = 1; length <= 100; length++)
        {
            _ = _client.Send([1]);
            var read = (await input.ReadAsync(Cancel)).Buffer;
            Assert.Equal((length, true), (read.Length, read.IsSingleSegment));
            input.AdvanceTo(read.Start, read.End);
        }
    }
}
