using System.Net.Sockets;
using System.Text;
using Flotilla.Node;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Tests.Http;

/// <summary>More clients than connections: four, of which one only says that there are no more.</summary>
public sealed class ConnectionLimitTests
{
    // Longer than a connection must be idle before it may be closed.
    private static readonly TimeSpan UntilIdle = TimeSpan.FromMilliseconds(1500);

    private const int Places = 3;

    [Fact]
    public async Task An_idle_connection_gives_its_place_to_a_new_one()
    {
        await using var door = await HttpFixture.StartAsync(options => options with { MaxConnections = Places + 1 });
        var idle = new List<TcpClient>();
        for (var i = 0; i < Places; i++)
        {
            idle.Add(await door.ConnectAsync());
        }

        await Eventually.IsTrueAsync(() => door.Door.Connections.Open == Places, "all are accepted");
        await Task.Delay(UntilIdle, TestContext.Current.CancellationToken);
        Assert.Equal(200, (await door.GetAsync("/status")).Status);
        Assert.Equal("", await HttpFixture.ReadAsync(idle[0]));
        await RequestAsync(idle[1]);
        Assert.StartsWith("HTTP/1.1 200", await HttpFixture.ReadAsync(idle[1], "\r\n\r\n"), StringComparison.Ordinal);
        idle.ForEach(static client => client.Dispose());
    }

    [Fact]
    public async Task Where_all_are_busy_one_more_is_told_so_and_the_rest_are_closed()
    {
        await using var door = await HttpFixture.StartAsync(options => options with { MaxConnections = Places + 1 });
        var answer = new TaskCompletionSource<Answer>(TaskCreationOptions.RunContinuationsAsynchronously);
        door.Gateway.OnGet = _ => new ValueTask<Answer>(answer.Task);
        var busy = new List<TcpClient>();
        for (var i = 0; i < Places; i++)
        {
            busy.Add(await door.ConnectAsync());
            await RequestAsync(busy[i], "/kv/k");
        }

        await door.Gateway.ReadsAsync(Places);
        using var reported = await door.ConnectAsync();
        using var closed = await door.ConnectAsync();
        Assert.Equal("", await HttpFixture.ReadAsync(closed));
        await RequestAsync(reported);
        var refusal = await HttpFixture.ReadAsync(reported);
        Assert.StartsWith("HTTP/1.1 429", refusal, StringComparison.Ordinal);
        Assert.Contains("has reached its connection limit", refusal, StringComparison.Ordinal);

        answer.SetResult(Fakes.FakeGateway.Answered(ResultCode.NotFound));
        foreach (var client in busy)
        {
            Assert.StartsWith("HTTP/1.1 404", await HttpFixture.ReadAsync(client, "\r\n\r\n"), StringComparison.Ordinal);
            client.Dispose();
        }
    }

    private static async Task RequestAsync(TcpClient client, string path = "/status") =>
        await client.GetStream().WriteAsync(
            Encoding.ASCII.GetBytes($"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"), TestContext.Current.CancellationToken);
}
