using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Real;
using Flotilla.Testing;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Wire.Tests.Rpc;

/// <summary>The system watches both ends of a connection.</summary>
public sealed class KeepAliveTests
{
    private const int Tcp = 6;
    private const int UserTimeout = 18;

    [Fact]
    public async Task A_connection_whose_other_end_is_gone_ends_at_both_sides()
    {
        Needs.Linux();
        var token = TestContext.Current.CancellationToken;
        using var acceptor = new Acceptor(new IPEndPoint(IPAddress.Loopback, 0), new ConnectionLimit("http", 2, 10, NullLogger.Instance));
        using var client = await Dial.ConnectAsync(new HostPort("127.0.0.1", acceptor.Address.Port), TimeSpan.FromSeconds(30), token);
        using var server = (await acceptor.AcceptAsync(static accepted => ((KernelSocket)accepted).Socket, token))!;
        foreach (var socket in new[] { client, server })
        {
            Assert.Equal(1, socket.GetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive));
            Assert.Equal(15, socket.GetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveTime));
        }

        // Heartbeats to a client that is gone are data, on which the system would wait for a quarter of an hour.
        var timeout = new byte[sizeof(int)];
        server.GetRawSocketOption(Tcp, UserTimeout, timeout);
        Assert.Equal(KeepAlive.UnacknowledgedMs, BitConverter.ToInt32(timeout));
    }
}
