using Flotilla.Contracts;

namespace Flotilla.Client.Tests;

/// <summary>After a pause of the process, timeouts expire at the moment at which answers arrive.</summary>
[Trait("Hazard", "109")]
public sealed class Paused_processes : ClientTest
{
    public Paused_processes() => Clock = new ManualClock();

    [Fact]
    public async Task A_stream_that_a_timeout_has_closed_beside_a_successful_read_counts_as_broken()
    {
        var connection = new MemoryStream([1, 2]);
        var stream = new ReadTimeoutStream(connection, Seconds(1), Clock);
        Assert.Equal(1, await stream.ReadAsync(new byte[1], Token));
        await connection.DisposeAsync();
        await Assert.ThrowsAsync<IOException>(async () => _ = await stream.ReadAsync(new byte[1], Token));

        await stream.DisposeAsync();
        await Assert.ThrowsAsync<ObjectDisposedException>(async () => _ = await stream.ReadAsync(new byte[1], Token));
    }

    [Fact]
    public async Task Calls_that_were_sent_and_calls_that_wait_end_with_an_outcome()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = static seen => seen.Method == "PUT" ? new Twist.Hang(Apply: false) : null;
        using var client = Make(server, static o => o with { MaxConnections = 2, DirectRouting = true });
        var sent = client.PutAsync(Key, Value, cancel: Token).AsTask();
        await server.UntilAsync(() => server.Requests.Any(static seen => seen.Method == "PUT"), "the first write has arrived");
        var waiting = client.PutAsync(Key, Value, cancel: Token).AsTask();
        await Clock.TimerAsync(Seconds(8));
        Clock.Advance(TimeSpan.FromHours(1));
        Assert.Equal((CallOutcome.Unknown, CallOutcome.Unavailable), ((await sent).Outcome, (await waiting).Outcome));
    }

    [Fact]
    public async Task An_event_that_is_not_JSON_ends_a_watch_with_a_code()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = static _ => new Twist.Hang(Apply: false, Begin: "id: 1\nevent: put\ndata: <html>\n\n");
        using var database = FlotillaDatabase.Connect($"{server.Address}", Clock);
        var watching = database.WatchAsync("a", cancel: Token).AnyAsync(Token).AsTask();
        var failure = await Assert.ThrowsAsync<FlotillaException>(() => watching);
        Assert.Equal("bad_answer", failure.Code);
    }
}
