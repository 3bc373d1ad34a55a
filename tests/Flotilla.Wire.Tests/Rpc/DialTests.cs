using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Testing;

namespace Flotilla.Wire.Tests.Rpc;

/// <summary>Connecting to a name with several addresses (RFC 8305).</summary>
public sealed class DialTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(20);
    private static readonly TimeSpan Short = TimeSpan.FromSeconds(3);
    private static readonly IPAddress First = IPAddress.Parse("127.0.0.2");
    private static readonly IPAddress Second = IPAddress.Parse("127.0.0.3");

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task An_address_that_is_silent_or_refuses_does_not_keep_from_the_next(bool waits)
    {
        Needs.Linux();
        using var there = Listen(Second, 0);
        var port = ((IPEndPoint)there.LocalEndPoint!).Port;
        using (var past = await ConnectAsync(waits, port, Timeout, First, Second))
        {
            Assert.Equal(Second, ((IPEndPoint)past.RemoteEndPoint!).Address);
        }

        using var silent = new SilentAddress(First, port);
        using var socket = await ConnectAsync(waits, port, Timeout, First, Second);
        Assert.Equal(Second, ((IPEndPoint)socket.RemoteEndPoint!).Address);
        Assert.Equal(waits, !socket.Blocking);
    }

    [Theory, Slow]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_failure_says_what_each_address_did(bool waits)
    {
        Needs.Linux();
        using var silent = new SilentAddress(First, 0);
        var late = await Assert.ThrowsAsync<SocketException>(() => ConnectAsync(waits, silent.Port, Short, First, Second));
        Assert.Equal(SocketError.TimedOut, late.SocketErrorCode);
        Assert.Contains("127.0.0.2: no answer within 3 s", late.Message, StringComparison.Ordinal);
        Assert.Contains("127.0.0.3: nothing listens there", late.Message, StringComparison.Ordinal);

        var refused = await Assert.ThrowsAsync<SocketException>(() => ConnectAsync(waits, silent.Port, Timeout, Second));
        Assert.Equal((SocketError.ConnectionRefused, "127.0.0.3: nothing listens there"), (refused.SocketErrorCode, refused.Message));
    }

    [Fact]
    public async Task Who_gives_up_waits_for_no_address()
    {
        Needs.Linux();
        using var silent = new SilentAddress(First, 0);
        using var cancel = new CancellationTokenSource();
        var dialling = Dial.ConnectAsync(new HostPort("127.0.0.2", silent.Port), Timeout, cancel.Token).AsTask();
        await cancel.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => dialling);
    }

    [Fact]
    public async Task A_failure_has_a_reason_even_if_the_time_was_over_before_the_first_attempt()
    {
        var late = await Assert.ThrowsAsync<SocketException>(() => ConnectAsync(waits: true, port: 1, TimeSpan.Zero, First));
        Assert.Equal((SocketError.TimedOut, "no answer within 0 s"), (late.SocketErrorCode, late.Message));
    }

    [Fact]
    public void Families_take_turns()
    {
        IPAddress[] found = [IPAddress.Parse("fd00::1"), IPAddress.Parse("fd00::2"), IPAddress.Parse("fd00::3"), First, Second];
        var order = Dial.InTurns(found);
        Assert.Equal("fd00::1 127.0.0.2 fd00::2 127.0.0.3 fd00::3", string.Join(' ', order));
    }

    private static async Task<Socket> ConnectAsync(bool waits, int port, TimeSpan timeout, params IPAddress[] addresses)
    {
        var attempts = new Dial.Attempts(new HostPort("name", port), addresses, timeout);
        if (waits)
        {
            return Dial.Connect(attempts);
        }

        using var life = CancellationTokenSource.CreateLinkedTokenSource(Token);
        life.CancelAfter(timeout);
        return await Dial.ConnectAsync(attempts, life);
    }

    private static Socket Listen(IPAddress address, int port)
    {
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        socket.Bind(new IPEndPoint(address, port));
        socket.Listen(16);
        return socket;
    }
}
