using System.Buffers;
using System.Net;
using System.Net.Sockets;
using Flotilla.Machines;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Real;
using Flotilla.Machines.Sockets;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Wire.Tests.Sockets;

/// <summary>What the kernel keeps for a client that does not read, on any port that an <see cref="Acceptor"/> serves.</summary>
public sealed class StalledClientTests : IDisposable
{
    private readonly Socket _client = new(SocketType.Stream, ProtocolType.Tcp) { ReceiveBufferSize = 4096 };

    private readonly Acceptor _acceptor = new(
        new IPEndPoint(IPAddress.Loopback, 0), new ConnectionLimit("test", 1, 10, NullLogger.Instance));

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    public void Dispose()
    {
        _client.Dispose();
        _acceptor.Dispose();
    }

    [Fact]
    public async Task The_kernel_takes_only_a_few_bytes()
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "Only Linux can limit the unsent bytes.");
        using var accepted = await AcceptAsync();
        Assert.InRange(accepted.Send(new byte[8 << 20], out _), 1, 128 << 10);
    }

    [Fact]
    public async Task Closing_the_connection_during_a_write_drops_the_unsent_bytes()
    {
        var socket = Machine.Current.SharedLoops.Next().Add(await AcceptAsync());
        var writing = socket.WriteAsync(new byte[8 << 20], Cancel);
        socket.Abort();
        await Assert.ThrowsAsync<IOException>(writing.AsTask);
        await socket.DisposeAsync();
        await ReadsUntilResetAsync();
    }

    [Fact]
    public async Task A_send_of_Kestrel_that_waits_is_counted_and_can_be_ended()
    {
        var waiting = new TaskCompletionSource<Action>(TaskCreationOptions.RunContinuationsAsynchronously);
        await using var connection = new LoopConnection(await AcceptAsync(), Machine.Current.SharedLoops.Next(), isShared: false)
        {
            CountUnsent = disconnect =>
            {
                waiting.TrySetResult(disconnect);
                return new MemoryStream();
            },
        };
        connection.Begin(connection.Socket);
        connection.Transport.Output.Write(new byte[8 << 20]);
        var flushing = connection.Transport.Output.FlushAsync(Cancel);

        var disconnect = await waiting.Task.WaitAsync(TimeSpan.FromSeconds(60), Cancel);
        disconnect();
        _ = await flushing;
        await ReadsUntilResetAsync();
    }

    private async Task<TcpSocket> AcceptAsync()
    {
        await _client.ConnectAsync(_acceptor.Address, Cancel);
        return (await _acceptor.AcceptAsync(static accepted => accepted, Cancel))!;
    }

    private async Task ReadsUntilResetAsync()
    {
        await using var stream = new NetworkStream(_client);
        await Assert.ThrowsAsync<IOException>(() => stream.CopyToAsync(Stream.Null, Cancel));
    }
}
