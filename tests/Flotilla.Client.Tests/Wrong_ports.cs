namespace Flotilla.Client.Tests;

/// <summary>An endpoint that serves another protocol is named as such, and no write is in doubt because of it.</summary>
public sealed class Wrong_ports : ClientTest
{
    [Theory]
    [InlineData(null, "the protocol of Redis")]
    [InlineData("SSH-2.0-OpenSSH_9.2\r\n", "another protocol")]
    [InlineData("\u0015\u0003\u0003\0\u0002\u0002F", "TLS")]
    [InlineData("\0\0\0\u0004\0\0\0\0\0", "HTTP/2 or gRPC")]
    public async Task Writes_reads_and_watches_fail_at_the_first_answer(string? answer, string protocol)
    {
        using var server = answer is null ? ForeignServer.Redis() : new ForeignServer(_ => answer);
        using var client = Make([server.Address]);
        var put = await client.PutAsync(Key, Key, cancel: Token);
        Assert.Equal((CallOutcome.Failed, "wrong_port"), (put.Outcome, put.Error!.Code));
        Assert.StartsWith($"{server.Address} speaks {protocol}, not HTTP/1.1", put.Error.Message, StringComparison.Ordinal);
        Assert.Equal(put.Error, (await client.GetAsync(Key, cancel: Token)).Error);
        Assert.All(server.Received, static request => Assert.StartsWith("GET /livez ", request, StringComparison.Ordinal));

        using var watch = FlotillaWatch.Key(client.Options, Key);
        var end = await Assert.ThrowsAsync<WatchEndedException>(async () => await watch.ReadAsync(Token).FirstAsync(Token));
        Assert.Equal((CallOutcome.Failed, put.Error), (end.Outcome, end.Error));
    }

    [Fact]
    public async Task A_port_that_closes_without_a_word_gets_no_write()
    {
        using var server = new ForeignServer(static _ => "");
        using var client = Make([server.Address]);
        Assert.Equal(CallOutcome.Unavailable, (await client.PutAsync(Key, Key, cancel: Token)).Outcome);
    }

    [Fact]
    public async Task A_proxy_that_closes_each_connection_is_the_right_port()
    {
        using var proxy = new ForeignServer(static _ => "HTTP/1.0 200 OK\r\n\r\n{\"key\":\"k\",\"version\":\"1.0.1.0\"}");
        using var client = Make([proxy.Address]);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Key, cancel: Token)).Outcome);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Key, cancel: Token)).Outcome);
        Assert.Equal(["GET", "PUT", "PUT"], proxy.Received.Select(static request => request[..3]), StringComparer.Ordinal);
    }
}
