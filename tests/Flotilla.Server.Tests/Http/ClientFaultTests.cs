using System.Net.Sockets;
using System.Text;
using System.Text.RegularExpressions;
using Flotilla.Node;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;

namespace Flotilla.Server.Tests.Http;

/// <summary>A client's fault is no error of the node: neither in its log nor in its metrics, on any route that reads a body.</summary>
public sealed partial class ClientFaultTests : IDisposable
{
    private static readonly string[] Uploads =
    [
        "PUT /kv/a", "POST /kv/a", "POST /batch", "PUT /config/mode", "PUT /config/ring", "POST /raft/join", "POST /console/scale",
    ];

    private readonly StringWriter _log = new();
    private readonly TextLoggerFactory _loggers;

    public ClientFaultTests() => _loggers = new TextLoggerFactory(_log);

    [GeneratedRegex("""^flotilla_http_requests_total\{code="5.*\} [1-9]""", RegexOptions.Multiline, matchTimeoutMilliseconds: 60_000)]
    private static partial Regex ServerErrors { get; }

    public void Dispose()
    {
        _loggers.Dispose();
        _log.Dispose();
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task An_upload_that_its_client_gives_up(bool resets)
    {
        await using var door = await HttpFixture.StartAsync(loggers: _loggers);
        foreach (var upload in Uploads.SelectMany(static upload => Enumerable.Repeat(upload, 10)))
        {
            using var client = await door.ConnectAsync();
            var head = Head(upload, "Expect: 100-continue\r\nContent-Length: 1000");
            await client.Client.SendAsync(Encoding.ASCII.GetBytes(head), TestContext.Current.CancellationToken);
            _ = await HttpFixture.ReadAsync(client, until: "100 Continue"); // The route reads the body now.
            await client.Client.SendAsync("{"u8.ToArray(), TestContext.Current.CancellationToken);
            client.LingerState = new LingerOption(resets, 0);
            client.Client.Close();
        }

        await AssertNoErrorAsync(door);
    }

    [Theory]
    [InlineData("Content-Length: 1000", "{", 408)]
    [InlineData("Transfer-Encoding: chunked", "zz\r\n", 400)]
    [InlineData("Transfer-Encoding: chunked", "ffffffff\r\n", 400)]
    public async Task A_body_that_is_too_slow_or_malformed(string header, string body, int status)
    {
        await using var door = await HttpFixture.StartAsync(
            o => status == 408 ? o with { SlowBodyGrace = TimeSpan.FromSeconds(1.2) } : o, loggers: _loggers);
        var answers = await Task.WhenAll(Uploads.Select(upload => door.RawAsync(Head(upload, header) + body)));
        Assert.All(answers, answer => Assert.StartsWith($"HTTP/1.1 {status}", answer, StringComparison.Ordinal));
        await AssertNoErrorAsync(door);
    }

    [Fact]
    public async Task An_origin_that_no_answer_can_repeat()
    {
        await using var door = await HttpFixture.StartAsync(loggers: _loggers);
        var answer = await door.RawAsync(Head("GET /kv/a", "Origin: http://localhost/\u0001\r\nConnection: close"));
        Assert.StartsWith("HTTP/1.1 403", answer, StringComparison.Ordinal);
        await AssertNoErrorAsync(door);
    }

    [Fact]
    public async Task A_watch_that_its_client_leaves_before_it_has_begun()
    {
        var watches = new SlowWatches();
        await using var door = await HttpFixture.StartAsync(loggers: _loggers, watches: watches);
        using (var client = await door.ConnectAsync())
        {
            var head = Head("GET /watch", "Accept: */*");
            await client.Client.SendAsync(Encoding.ASCII.GetBytes(head), TestContext.Current.CancellationToken);
            await watches.Requested.Task;
        }

        await AssertNoErrorAsync(door);
    }

    [Theory]
    [InlineData(10)]
    [InlineData(100_000)]
    public async Task Watches_that_their_clients_leave_in_the_middle_of_events(int valueBytes)
    {
        await using var door = await HttpFixture.StartAsync(loggers: _loggers, watches: new EndlessWatches(valueBytes));
        for (var i = 0; i < 100; i++)
        {
            using var client = await door.ConnectAsync();
            var head = Head("GET /watch", "Accept: */*");
            await client.Client.SendAsync(Encoding.ASCII.GetBytes(head), TestContext.Current.CancellationToken);
            _ = await HttpFixture.ReadAsync(client, until: "event: put");
            client.LingerState = new LingerOption(enable: i % 2 == 0, 0);
            client.Client.Close();
        }

        await AssertNoErrorAsync(door);
    }

    private static string Head(string request, string headers) => $"{request} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n\r\n";

    private async Task AssertNoErrorAsync(HttpFixture door)
    {
        await door.ShowsMetricAsync("flotilla_http_requests_in_flight 1");
        Assert.DoesNotMatch(ServerErrors, (await door.GetAsync("/metrics")).Text);
        await door.Door.StopAsync(TimeSpan.FromMinutes(1)); // The server may log when a connection ends.
        Assert.Equal("", _log.ToString());
        Assert.Empty(door.Gateway.Writes);
    }

    /// <summary>Opens no watch, and ends as the real ones do when they are cancelled.</summary>
    private sealed class SlowWatches : IWatches
    {
        public TaskCompletionSource Requested { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public async ValueTask<WatchOpening> OpenAsync(WatchRequest request, CancellationToken cancellation)
        {
            Requested.SetResult();
            await Task.Delay(Timeout.Infinite, cancellation).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            return new WatchOpening(WatchOutcome.NoQuorum, null, null);
        }
    }

    /// <summary>Every watch always has another event.</summary>
    private sealed class EndlessWatches(int valueBytes) : IWatches, IWatchStream
    {
        private readonly WatchEvent _put = new(ShardEventKind.Put, "key"u8.ToArray(), new byte[valueBytes], default, "cursor");

        public string Cursor => _put.Cursor;

        public WatchEnd End => WatchEnd.None;

        public ShardId EndShard => default;

        public IReadOnlyList<ShardId> Leaderless => [];

        public ValueTask<WatchOpening> OpenAsync(WatchRequest request, CancellationToken cancellation) =>
            new(new WatchOpening(WatchOutcome.Open, this, null));

        public WatchEvent TryTake() => _put;

        public ValueTask WaitAsync(TimeSpan timeout, CancellationToken cancellation) => ValueTask.CompletedTask;

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }
}
