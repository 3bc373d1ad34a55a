using System.Net;
using System.Net.Sockets;
using Flotilla.Machines;
using Flotilla.Testing;

namespace Flotilla.Wire.Tests.Sockets;

/// <summary>The kernel's sockets behave as the simulated ones do when a port is reserved.</summary>
public sealed class ReservedPortTests
{
    private readonly IPEndPoint _address = new(IPAddress.Loopback, TestPorts.Next());

    [Fact]
    public async Task No_other_socket_can_take_a_reserved_port_and_it_accepts_connections_once_it_listens()
    {
        var reserved = Machine.Current.Reserve(_address, awaitsBytes: false);
        var taken = Assert.Throws<SocketException>(() => Machine.Current.Listen(_address, awaitsBytes: false));
        Assert.Equal(SocketError.AddressAlreadyInUse, taken.SocketErrorCode);

        reserved.Listen();
        using var client = new TcpClient();
        await client.ConnectAsync(_address, TestContext.Current.CancellationToken);
        using var accepted = await reserved.AcceptAsync(TestContext.Current.CancellationToken);
        Assert.NotNull(accepted);
        reserved.Close();
    }
}
