using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Wire.Connections;
using Microsoft.AspNetCore.Connections.Features;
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
        var token = TestContext.Current.CancellationToken;
        var limit = new ConnectionLimit("http", 2, 10, NullLogger.Instance);
        await using var listener =
            await new LimitedTransport(limit, Wire.Sockets.EventLoops.Shared).BindAsync(new IPEndPoint(IPAddress.Loopback, 0), token);
        using var client = await Dial.ConnectAsync(
            new HostPort("127.0.0.1", ((IPEndPoint)listener.EndPoint).Port), TimeSpan.FromSeconds(30), token);
        await using var accepted = await listener.AcceptAsync(token);
        var server = accepted!.Features.Get<IConnectionSocketFeature>()!.Socket;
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
