using System.Collections.Concurrent;
using System.Text;
using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Server.Http;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Server.Tests.Requests;
using Flotilla.Shards.State.Watching;
using Flotilla.Testing;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Tests.Http;

/// <summary><c>GET /watch</c>.</summary>
public sealed class WatchTests
{
    [Fact]
    public async Task Events_are_told_one_field_a_line_with_their_cursor()
    {
        await using var watches = await FakeWatches.StartAsync();
        using var reader = await watches.ReadAsync("/watch?prefix=a%2F");
        Assert.Equal(("a/", false, null), watches.Requested);
        Assert.Equal("retry: 500", await LineAsync(reader));
        Assert.Equal(["id: c0", "event: heartbeat", """data: {"cursor":"c0","leaderless":[2]}"""], await EventAsync(reader));
        watches.Tell(ShardEventKind.Put, "a/é\n", "line\r\nbreak");
        Assert.Equal(
            ["id: c1", "event: put", """data: {"key":"a/é\n","value":"line\r\nbreak","version":"1.0.1.0"}"""], await EventAsync(reader));
        watches.Tell(ShardEventKind.Delete, "a/1", "");
        watches.Tell(ShardEventKind.Expire, "a/2", "");
        Assert.Equal(["id: c2", "event: delete", """data: {"key":"a/1","version":"1.0.2.0"}"""], await EventAsync(reader));
        Assert.Equal(["id: c3", "event: expire", """data: {"key":"a/2","version":"1.0.3.0"}"""], await EventAsync(reader));
        watches.Tell(new WatchEvent(ShardEventKind.Put, new byte[] { 255 }, new byte[] { 254 }, new Version(1, 0, 9, 0), "c9"));
        Assert.Equal("""data: {"keyBase64":"/w==","valueBase64":"/g==","version":"1.0.9.0"}""", (await EventAsync(reader))[2]);
    }

    [Fact]
    public async Task A_heartbeat_lists_the_shards_that_cannot_write_their_expiries()
    {
        await using var watches = await FakeWatches.StartAsync();
        watches.Overdue.Add(new ShardId(3));
        using var reader = await watches.ReadAsync("/watch");
        Assert.Equal("""data: {"cursor":"c0","leaderless":[2],"overdue":[3]}""", (await EventAsync(reader))[^1]);
    }

    [Fact]
    public async Task Without_values_a_put_has_the_digest_of_its_value_however_long_that_is()
    {
        await using var watches = await FakeWatches.StartAsync();
        using var reader = await watches.ReadAsync("/watch?values=false&heartbeatSeconds=5");
        await EventAsync(reader);
        watches.Tell(ShardEventKind.Put, "a", "abc");
        watches.Tell(ShardEventKind.Put, "a", new string('a', 1_000_000));
        watches.Tell(ShardEventKind.Delete, "a", "");

        // Both digests begin test vectors of FIPS 180-2.
        Assert.Equal("""data: {"key":"a","digest":"ba7816bf8f01cfea414140de5dae2223","version":"1.0.1.0"}""", await DataAsync());
        Assert.Equal("""data: {"key":"a","digest":"cdc76e5c9914fb9281a1c7e284d73e67","version":"1.0.2.0"}""", await DataAsync());
        Assert.Equal("""data: {"key":"a","version":"1.0.3.0"}""", await DataAsync());

        async Task<string> DataAsync()
        {
            var reported = await EventAsync(reader);
            return reported[1] == "event: heartbeat" ? await DataAsync() : reported[2];
        }
    }

    [Fact]
    public async Task A_hash_is_told_as_JSON_and_without_memory_for_it_the_stream_ends_before_its_cursor()
    {
        var memory = new RequestMemory(100_000);
        await using var watches = await FakeWatches.StartAsync(o => o with { Memory = memory });
        using var reader = await watches.ReadAsync("/watch");
        await EventAsync(reader);
        foreach (var bytes in new[] { 1, 10_000, 1 })
        {
            watches.Tell(new WatchEvent(ShardEventKind.Put, "h"u8.ToArray(), ShownValueTests.Growing(bytes), new Version(1, 0, 9, 0), "c"));
            var escapes = string.Concat(Enumerable.Repeat(@"\\u0001", bytes));
            Assert.Equal(
                $$"""data: {"key":"h","value":"{\"f\":\"{{escapes}}\"}","type":"hash","version":"1.0.9.0"}""",
                (await EventAsync(reader))[2]);
        }

        Assert.Equal(0, memory.Held);
        watches.Tell(new WatchEvent(ShardEventKind.Put, "h"u8.ToArray(), ShownValueTests.Growing(20_000), new Version(1, 0, 10, 0), "d"));
        Assert.Null(await LineAsync(reader));
    }

    [Fact]
    public async Task Heartbeats_carry_the_cursor_while_nothing_happens_and_while_much_does()
    {
        await using var watches = await FakeWatches.StartAsync(o => o with { WatchHeartbeat = TimeSpan.FromMilliseconds(20) });
        using var reader = await watches.ReadAsync("/watch");
        await LineAsync(reader);
        for (var i = 0; i < 3; i++)
        {
            Assert.Equal("event: heartbeat", (await EventAsync(reader))[1]);
        }

        using var stop = new CancellationTokenSource();
        var telling = Task.Run(() =>
        {
            while (!stop.IsCancellationRequested && watches.Waiting < 1000)
            {
                watches.Tell(ShardEventKind.Put, "k", "v");
                Thread.Yield();
            }
        }, TestContext.Current.CancellationToken);
        var beats = 0;
        for (var i = 0; beats < 3; i++)
        {
            Assert.True(i < 5_000_000);
            beats += (await EventAsync(reader))[1] == "event: heartbeat" ? 1 : 0;
        }

        await stop.CancelAsync();
        await telling;
    }

    [Theory]
    [InlineData("/watch?key=a&prefix=b")]
    [InlineData("/watch?key=")]
    [InlineData("/watch?prefix=%zz")]
    [InlineData("/watch?keyBase64=!")]
    [InlineData("/watch?form=x")]
    [InlineData("/watch?from=a&from=b")]
    [InlineData("/watch?forward=maybe")]
    [InlineData("/watch?values=no")]
    [InlineData("/watch?heartbeatSeconds=0.09")]
    [InlineData("/watch?heartbeatSeconds=NaN")]
    public async Task What_makes_no_sense_is_refused(string target)
    {
        await using var watches = await FakeWatches.StartAsync();
        using var client = new HttpClient();
        using var answer = await client.GetAsync(
            new Uri(watches.Url + target, new UriCreationOptions { DangerousDisablePathAndQueryCanonicalization = true }),
            TestContext.Current.CancellationToken);
        Assert.Equal(400, (int)answer.StatusCode);
    }

    [Theory]
    [InlineData("/watch?key=a%20b", "a b", true, null, null)]
    [InlineData("/watch?keyBase64=YSBi", "a b", true, null, null)]
    [InlineData("/watch?from=cur", "", false, null, "cur")]
    [InlineData("/watch?from=", "", false, null, null)]
    [InlineData("/watch?from=old", "", false, "newer", "newer")]
    public async Task Where_and_what_is_taken_from_the_query_and_the_header(
        string target, string bytes, bool isKey, string? header, string? from)
    {
        await using var watches = await FakeWatches.StartAsync();
        using var reader = await watches.ReadAsync(target, header);
        Assert.Equal((bytes, isKey, from), watches.Requested);
    }

    [Theory]
    [InlineData(WatchOutcome.BadCursor, 400, "bad_request")]
    [InlineData(WatchOutcome.Compacted, 410, "compacted")]
    [InlineData(WatchOutcome.NoQuorum, 503, "no_quorum")]
    [InlineData(WatchOutcome.NotLeader, 409, "not_leader")]
    [InlineData(WatchOutcome.Overloaded, 429, "overloaded")]
    [InlineData(WatchOutcome.UnsupportedInMode, 409, "unsupported_in_mode")]
    public async Task A_watch_that_can_not_begin_is_a_problem(WatchOutcome outcome, int status, string code)
    {
        await using var watches = await FakeWatches.StartAsync(
            refuse: new WatchOpening(outcome, null, "in words", new NodeId("n9"), "127.0.0.1:9"));
        using var client = new HttpClient();
        using var answer = await client.GetAsync(new Uri(watches.Url + "/watch"), TestContext.Current.CancellationToken);
        var reply = await Reply.ReadAsync(answer);
        var body = reply.Text;
        Assert.Equal((status, null), (reply.Status, OpenApi.Missing("GET", "/watch", reply)));
        Assert.Contains($"\"code\":\"{code}\"", body, StringComparison.Ordinal);
        Assert.Contains("in words", body, StringComparison.Ordinal);
        Assert.Equal(outcome == WatchOutcome.NotLeader, body.Contains("n9", StringComparison.Ordinal));
    }

    [Theory]
    [InlineData(WatchOutcome.NoQuorum, "no_quorum")]
    [InlineData(WatchOutcome.NotLeader, "not_leader")]
    [InlineData(WatchOutcome.Overloaded, "overloaded")]
    [InlineData(WatchOutcome.UnsupportedInMode, "unsupported_in_mode")]
    [InlineData(WatchOutcome.BadCursor, null)]
    [InlineData(WatchOutcome.Compacted, null)]
    public async Task A_browser_is_told_to_try_again_unless_that_never_helps(WatchOutcome outcome, string? code)
    {
        await using var watches = await FakeWatches.StartAsync(refuse: new WatchOpening(outcome, null, "in words"));
        var lines = await AsBrowserAsync(watches.Url, "/watch", code is not null);
        if (code is not null)
        {
            Assert.Equal(["retry: 1000", "id: c7", "event: refused", "", ""], [.. lines[..3], .. lines[4..]]);
            var problem = JsonElement.Parse(lines[3]["data: ".Length..]);
            Assert.Equal((code, "in words"), (problem.GetProperty("code").GetString(), problem.GetProperty("detail").GetString()));
        }
    }

    [Fact]
    public async Task A_browser_waits_for_a_node_without_a_cluster_and_not_for_a_request_that_makes_no_sense()
    {
        await using var waiting = await HttpFixture.StartWaitingAsync(static () => "It waits.");
        Assert.Contains("not_joined", (await AsBrowserAsync(waiting.Door.Url, "/watch", isEvent: true))[3], StringComparison.Ordinal);
        await using var ready = await FakeWatches.StartAsync();
        _ = await AsBrowserAsync(ready.Url, "/watch?key=", isEvent: false);
    }

    [Fact]
    public async Task One_that_fell_behind_gets_what_is_left_and_then_is_told_why_it_ends()
    {
        await using var watches = await FakeWatches.StartAsync();
        using var reader = await watches.ReadAsync("/watch");
        await LineAsync(reader);
        await EventAsync(reader);
        watches.Tell(ShardEventKind.Put, "k", "v");
        watches.Finish(WatchEnd.Slow);
        Assert.Equal("event: put", (await EventAsync(reader))[1]);
        var cut = await EventAsync(reader);
        Assert.Equal(("id: c1", "event: cut"), (cut[0], cut[1]));
        Assert.StartsWith("""data: {"reason":"slow","cursor":"c1",""", cut[2], StringComparison.Ordinal);
        Assert.Null(await LineAsync(reader));
        await watches.StreamIsDisposedAsync();
    }

    [Fact]
    public async Task A_register_mode_ends_the_stream_with_an_event_of_its_own()
    {
        await using var watches = await FakeWatches.StartAsync();
        using var reader = await watches.ReadAsync("/watch");
        await LineAsync(reader);
        await EventAsync(reader);
        watches.Tell(ShardEventKind.Put, "k", "v");
        watches.Finish(WatchEnd.Mode);
        Assert.Equal("event: put", (await EventAsync(reader))[1]);
        var last = await EventAsync(reader);
        Assert.Equal(("id: c1", "event: mode"), (last[0], last[1]));
        Assert.StartsWith("""data: {"shard":2,"cursor":"c1","detail":"Shard 2 """, last[2], StringComparison.Ordinal);
        Assert.Null(await LineAsync(reader));
        await watches.StreamIsDisposedAsync();
    }

    [Fact]
    public async Task A_node_that_stops_sends_its_watches_elsewhere_at_once()
    {
        await using var watches = await FakeWatches.StartAsync();
        using var reader = await watches.ReadAsync("/watch");
        await LineAsync(reader);
        await EventAsync(reader);
        var stopping = watches.Door.StopAsync(TimeSpan.FromSeconds(20));
        var cut = await EventAsync(reader);
        Assert.StartsWith("""data: {"reason":"stopping","cursor":"c0",""", cut[2], StringComparison.Ordinal);
        Assert.Null(await LineAsync(reader));
        await stopping.WaitAsync(TimeSpan.FromSeconds(10), TestContext.Current.CancellationToken);
    }

    [Fact]
    public async Task A_client_that_goes_away_leaves_nothing_behind()
    {
        await using var watches = await FakeWatches.StartAsync();
        using (var reader = await watches.ReadAsync("/watch"))
        {
            await LineAsync(reader);
            await EventAsync(reader);
        }

        await watches.StreamIsDisposedAsync();
    }

    /// <summary>Connects again as an EventSource does, and returns the lines of the answer.</summary>
    private static async Task<string[]> AsBrowserAsync(string url, string target, bool isEvent)
    {
        using var client = new HttpClient();
        using var request = new HttpRequestMessage(HttpMethod.Get, new Uri(url + target));
        request.Headers.Add("Accept", "text/event-stream");
        request.Headers.Add("Last-Event-ID", "c7");
        using var answer = await client.SendAsync(request, TestContext.Current.CancellationToken);
        var reply = await Reply.ReadAsync(answer);
        Assert.Equal((isEvent, isEvent ? "text/event-stream" : "application/problem+json"), (reply.Status == 200, reply.Type));
        Assert.Null(OpenApi.Missing("GET", target, reply));
        return reply.Text.Split('\n');
    }

    private static async Task<string?> LineAsync(StreamReader reader) => await reader.ReadLineAsync(TestContext.Current.CancellationToken);

    private static async Task<List<string>> EventAsync(StreamReader reader)
    {
        var lines = new List<string>();
        while (await LineAsync(reader) is { Length: > 0 } line)
        {
            lines.Add(line);
        }

        return lines;
    }

    /// <summary>An HTTP server with one stream of events, which the test writes.</summary>
    private sealed class FakeWatches(WatchOpening? refuse) : IWatches, IAsyncDisposable
    {
        private readonly FakeStream _stream = new();
        private readonly HttpClient _client = new();
        private int _reported;

        public HttpServer Door { get; private set; } = null!;

        public string Url => Door.Url;

        public (string Bytes, bool IsKey, string? From) Requested { get; private set; }

        public List<ShardId> Overdue => _stream.OverdueShards;

        public int Waiting => _stream.Events.Count;

        public static async Task<FakeWatches> StartAsync(
            Func<HttpServerOptions, HttpServerOptions>? change = null, WatchOpening? refuse = null)
        {
            var watches = new FakeWatches(refuse);
            var options = new HttpServerOptions { Listen = new HostPort("127.0.0.1", 0) };
            var served = new Served(new FakeGateway(), cluster: FakeCluster.Services() with { Watches = watches });
            watches.Door = HttpServer.Build(change?.Invoke(options) ?? options, served);
            await watches.Door.StartAsync(TestContext.Current.CancellationToken);
            return watches;
        }

        public async Task<StreamReader> ReadAsync(string target, string? lastEventId = null)
        {
            using var request = new HttpRequestMessage(HttpMethod.Get, new Uri(Url + target));
            if (lastEventId is not null)
            {
                request.Headers.Add("Last-Event-ID", lastEventId);
            }

            var answer = await _client.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, TestContext.Current.CancellationToken);
            Assert.Equal("text/event-stream", answer.Content.Headers.ContentType?.ToString());
            Assert.Null(OpenApi.Missing("GET", target, new Reply((int)answer.StatusCode, "text/event-stream", [0], answer)));
            return new StreamReader(await answer.Content.ReadAsStreamAsync(TestContext.Current.CancellationToken));
        }

        public void Tell(ShardEventKind kind, string key, string value) =>
            Tell(
                new WatchEvent(
                    kind, Encoding.UTF8.GetBytes(key), Encoding.UTF8.GetBytes(value), new Version(1, 0, (ulong)++_reported, 0),
                    $"c{_reported}"));

        public void Tell(WatchEvent read)
        {
            _stream.Events.Enqueue(read);
            _stream.News.Release();
        }

        public Task StreamIsDisposedAsync() =>
            _stream.Disposal.UntilAsync(() => Volatile.Read(ref _stream.Disposed) == 1, "the stream is disposed of once");

        public void Finish(WatchEnd end)
        {
            Volatile.Write(ref _stream.Ended, (int)end);
            _stream.News.Release();
        }

        public ValueTask<WatchOpening> OpenAsync(WatchRequest request, CancellationToken cancellation)
        {
            Requested = (Encoding.UTF8.GetString(request.Filter.Bytes.Span), request.Filter.IsKey, request.From);
            return ValueTask.FromResult(refuse ?? new WatchOpening(WatchOutcome.Open, _stream, null));
        }

        public async ValueTask DisposeAsync()
        {
            await Door.DisposeAsync();
            _client.Dispose();
        }
    }

    private sealed class FakeStream : IWatchStream
    {
        public int Ended;
        public int Disposed;

        public ConcurrentQueue<WatchEvent> Events { get; } = [];

        public Notifier Disposal { get; } = new();

        public SemaphoreSlim News { get; } = new(0);

        public string Cursor { get; private set; } = "c0";

        public WatchEnd End => (WatchEnd)Volatile.Read(ref Ended);

        public ShardId EndShard => End == WatchEnd.Mode ? new ShardId(2) : default;

        public IReadOnlyList<ShardId> Leaderless => [new ShardId(2)];

        public List<ShardId> OverdueShards { get; } = [];

        public IReadOnlyList<ShardId> Overdue => OverdueShards;

        public WatchEvent? TryTake()
        {
            if (!Events.TryDequeue(out var read))
            {
                return null;
            }

            Cursor = read.Cursor;
            return read;
        }

        public async ValueTask WaitAsync(TimeSpan timeout, CancellationToken cancellation)
        {
            if (Events.IsEmpty && End == WatchEnd.None)
            {
                await ((Task)News.WaitAsync(timeout, cancellation)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }

        public ValueTask DisposeAsync()
        {
            Interlocked.Increment(ref Disposed);
            Disposal.Notify();
            return ValueTask.CompletedTask;
        }
    }
}
