using System.Net;
using System.Net.Sockets;
using Flotilla.Node.Network;
using Flotilla.Raft.Identity;
using Flotilla.Testing;

namespace Flotilla.Node.Tests.Parts;

public sealed class TcpProbeTests
{
    private static readonly TimeSpan Long = TimeSpan.FromMinutes(10);

    [Fact]
    public async Task A_refusal_ends_the_call_and_a_process_that_accepts_nothing_is_present()
    {
        using var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        Assert.Equal(Presence.Absent, await TcpProbe.CallAsync($"{socket.LocalEndPoint}", Long));
        socket.Listen();
        Assert.Equal(Presence.Present, await TcpProbe.CallAsync($"{socket.LocalEndPoint}", Long));
    }

    [Fact]
    public async Task A_silent_machine_is_absent()
    {
        using var silent = new SilentAddress(IPAddress.Loopback, 0);
        Assert.Equal(Presence.Absent, await TcpProbe.CallAsync($"127.0.0.1:{silent.Port}", TimeSpan.FromMilliseconds(90)));
    }
}
