using System.Net;
using System.Net.Sockets;
using Flotilla.Machines.Real;
using Flotilla.Machines.Sockets;

namespace Flotilla.Wire.Tests.Sockets;

public sealed class DefaultPollerTests() : PollerTests(null);

public sealed class PortablePollerTests() : PollerTests("portable");

public abstract class PollerTests(string? poller) : IDisposable
{
    private readonly IPoller _poller = Pollers.Open(poller);
    private readonly List<IDisposable> _open = [];
    private readonly byte[] _buffer = new byte[1 << 16];

    public void Dispose()
    {
        _open.ForEach(static one => one.Dispose());
        _poller.Dispose();
        GC.SuppressFinalize(this);
    }

    [Fact]
    public void The_variable_chooses_the_poller() =>
        Assert.Equal(poller is "portable" || !OperatingSystem.IsLinux(), _poller is PortablePoller);

    [Fact]
    public async Task Unread_bytes_are_reported_once_and_a_read_on_another_thread_lets_the_next_ones_be_reported()
    {
        var (server, client) = Connect();
        for (var round = 0; round < 200; round++)
        {
            _ = client.Send([1]);
            await EventAsync(SocketEvents.Readable);
            Assert.Empty(Wait(0));

            var next = EventAsync(SocketEvents.Readable);
            Assert.Equal(1, server.Receive(_buffer, peeks: false, out _));
            _ = client.Send([2]);
            await next;
            Assert.Equal(1, server.Receive(_buffer, peeks: false, out _));
        }
    }

    [Fact]
    public async Task A_client_that_leaves_is_reported_once_although_nobody_reads()
    {
        var (server, client) = Connect();
        client.Dispose();
        await EventAsync(SocketEvents.Ended);
        Assert.Equal(0, server.Receive(_buffer, peeks: false, out var failure));
        Assert.Equal(SocketError.Success, failure);
        Assert.Empty(Wait(0));
    }

    [Fact]
    public void With_a_limit_on_unsent_bytes_the_kernel_keeps_little_for_a_client_that_does_not_read()
    {
        var (server, client) = Connect();
        client.ReceiveBufferSize = 64 << 10;
        server.LimitUnsentBytes(32 << 10);
        Assert.InRange(Fill(server), 1, OperatingSystem.IsLinux() ? 512 << 10 : int.MaxValue);
    }

    [Fact]
    public async Task A_reset_stays_an_error_for_the_reader()
    {
        var (server, client) = Connect();
        client.Close(timeout: 0);
        await EventAsync(SocketEvents.Ended);
        _ = server.Receive(_buffer, peeks: false, out var failure);
        Assert.Equal(SocketError.ConnectionReset, failure);
    }

    [Fact]
    public async Task Buffer_space_is_reported_also_to_a_client_that_sends_no_more()
    {
        var (server, client) = Connect();
        client.Shutdown(SocketShutdown.Send);
        await EventAsync(SocketEvents.Ended);
        var space = EventAsync(SocketEvents.Writable);
        Receive(client, Fill(server));
        await space;
    }

    [Fact]
    public async Task A_socket_that_is_closed_during_a_wait_still_delivers_its_bytes()
    {
        var (_, last) = Connect();
        var waiting = EventAsync(SocketEvents.Readable);
        for (var name = 2; name < 20; name++)
        {
            var (server, client) = Connect(name);
            var sent = Fill(server);
            _poller.Forget(server);
            server.Dispose();
            Receive(client, sent);
            Assert.Equal(0, client.Receive(_buffer));
        }

        _ = last.Send([1]);
        await waiting;
    }

    [Fact]
    public async Task More_than_1024_sockets_are_watched()
    {
        var clients = Enumerable.Range(1, 1100).Select(name => Connect(name).Client).ToList();
        _ = clients[^1].Send([1]);
        await EventAsync(SocketEvents.Readable, clients.Count);
    }

    [Fact]
    public async Task A_wake_ends_the_present_or_the_next_wait()
    {
        for (var round = 0; round < 200; round++)
        {
            var waiting = AsideAsync(() => Wait(int.MaxValue));
            _poller.Wake();
            await waiting;
        }

        _poller.Dispose();
        _poller.Wake();
    }

    private static Task AsideAsync(Action wait) => Task.Run(wait).WaitAsync(TimeSpan.FromMinutes(1), TestContext.Current.CancellationToken);

    private Task EventAsync(SocketEvents wanted, long name = 1) => AsideAsync(() =>
    {
        for (var isReported = false; !isReported;)
        {
            isReported = Wait(Timeout.Infinite).Exists(one => one.Name == name && (one.Events & wanted) != SocketEvents.None);
        }
    });

    private List<(long Name, SocketEvents Events)> Wait(int ms) => [.. Enumerable.Range(0, _poller.Wait(ms)).Select(i => _poller[i])];

    private int Fill(KernelSocket server)
    {
        var total = 0;
        while (server.Send(_buffer, out _) is > 0 and var sent)
        {
            total += sent;
        }

        return total;
    }

    private void Receive(Socket client, int bytes)
    {
        while (bytes > 0)
        {
            var count = client.Receive(_buffer);
            Assert.InRange(count, 1, bytes);
            bytes -= count;
        }
    }

    private (KernelSocket Server, Socket Client) Connect(long name = 1)
    {
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        var client = new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        client.Connect(listener.LocalEndpoint);
        var server = KernelSocket.Of(listener.AcceptSocket());
        _open.AddRange([server, client]);
        _poller.Watch(server, name);
        return (server, client);
    }
}
