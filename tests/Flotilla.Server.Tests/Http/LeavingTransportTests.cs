using System.Net;
using System.Net.Sockets;
using Flotilla.Machines.Real;
using Flotilla.Server.Http;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Options;

namespace Flotilla.Server.Tests.Http;

/// <summary>A listener that closes just after a client has connected.</summary>
public sealed class LeavingTransportTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromMinutes(1);

    [Fact]
    public async Task Who_came_in_while_the_door_leaves_is_waited_for_and_nobody_else_comes_in()
    {
        using var leaving = new CancellationTokenSource();
        await using var listener = await BindAsync(leaving.Token);
        await leaving.CancelAsync();
        using var late = await ConnectAsync(listener);
        var connection = await listener.AcceptAsync(TestContext.Current.CancellationToken);
        var next = listener.AcceptAsync(TestContext.Current.CancellationToken).AsTask();

        var unbound = listener.UnbindAsync(TestContext.Current.CancellationToken).AsTask();
        Assert.Null(await next.WaitAsync(Timeout, TestContext.Current.CancellationToken));
        await Assert.ThrowsAsync<SocketException>(() => ConnectAsync(listener));
        Assert.False(unbound.IsCompleted);
        await connection!.DisposeAsync();
        await unbound.WaitAsync(Timeout, TestContext.Current.CancellationToken);
    }

    [Fact]
    public async Task Who_was_there_before_is_not_waited_for()
    {
        using var leaving = new CancellationTokenSource();
        await using var listener = await BindAsync(leaving.Token);
        using var early = await ConnectAsync(listener);
        await using var connection = await listener.AcceptAsync(TestContext.Current.CancellationToken);
        await leaving.CancelAsync();
        var next = listener.AcceptAsync(TestContext.Current.CancellationToken).AsTask();
        await listener.UnbindAsync(TestContext.Current.CancellationToken).AsTask().WaitAsync(
            Timeout, TestContext.Current.CancellationToken);
        Assert.Null(await next);
    }

    [Fact]
    public async Task Who_never_asks_is_not_waited_for_longer_than_the_timeout()
    {
        using var leaving = new CancellationTokenSource();
        await using var listener = await BindAsync(leaving.Token);
        await leaving.CancelAsync();
        using var late = await ConnectAsync(listener);
        await using var connection = await listener.AcceptAsync(TestContext.Current.CancellationToken);
        var next = listener.AcceptAsync(TestContext.Current.CancellationToken).AsTask();
        using var timeout = new CancellationTokenSource();
        var unbound = listener.UnbindAsync(timeout.Token).AsTask();
        Assert.Null(await next.WaitAsync(Timeout, TestContext.Current.CancellationToken));
        Assert.False(unbound.IsCompleted);
        await timeout.CancelAsync();
        await unbound.WaitAsync(Timeout, TestContext.Current.CancellationToken);
    }

    private static ValueTask<IConnectionListener> BindAsync(CancellationToken leaving) =>
        new LeavingTransport(new SocketTransportFactory(Options.Create(new SocketTransportOptions()), NullLoggerFactory.Instance), leaving)
            .BindAsync(new IPEndPoint(IPAddress.Loopback, 0), TestContext.Current.CancellationToken);

    private static async Task<TcpClient> ConnectAsync(IConnectionListener listener)
    {
        var client = new TcpClient();
        try
        {
            await client.ConnectAsync((IPEndPoint)listener.EndPoint, TestContext.Current.CancellationToken);
            return client;
        }
        catch
        {
            client.Dispose();
            throw;
        }
    }
}
