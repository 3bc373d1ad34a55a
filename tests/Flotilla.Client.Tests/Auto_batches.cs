using System.Text;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Client.Tests;

/// <summary>Calls that are made at the same time, and share a request.</summary>
public sealed class Auto_batches : ClientTest
{
    public Auto_batches() => Clock = new ManualClock();

    [Fact]
    public async Task Calls_that_come_while_one_is_under_way_go_together_and_each_has_its_own_end()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        var release = Hold(server, "first");
        using var client = Batching(server);
        var first = client.PutAsync(Bytes("first"), Bytes("1"), cancel: Token).AsTask();
        await SeenAsync(server, "first");
        var put = client.PutAsync(Bytes("a"), Bytes("2"), cancel: Token).AsTask();
        var sum = client.IncrementAsync(Bytes("n"), -7, Token).AsTask();
        var exists = client.PutAsync(Bytes("first"), Bytes("3"), new PutOptions { IfAbsent = true }, Token).AsTask();
        var none = client.DeleteAsync(Bytes("none"), cancel: Token).AsTask();
        release.SetResult();
        await Task.WhenAll(first, put);
        Assert.Equal((CallOutcome.Ok, server.VersionOf("first")), ((await first).Outcome, (await first).Version));
        Assert.Equal((CallOutcome.Ok, server.VersionOf("a")), ((await put).Outcome, (await put).Version));
        Assert.Equal((CallOutcome.Ok, -7), ((await sum).Outcome, (await sum).Value));
        Assert.Equal((CallOutcome.VersionMismatch, server.VersionOf("first")), ((await exists).Outcome, (await exists).Version));
        Assert.Equal(CallOutcome.NotFound, (await none).Outcome);
        Assert.Single(Writes(server).Skip(1).Select(BatchOf).Distinct(StringComparer.Ordinal));
        Assert.Equal(5, Writes(server).Count());

        var got = await client.GetAsync(Bytes("a"), cancel: Token);
        Assert.Equal(("2", server.VersionOf("a")), (Encoding.ASCII.GetString(got.Value.Span), got.Version));
    }

    [Fact]
    public async Task Reads_do_not_wait_for_writes()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Set("b", "x"u8.ToArray());
        var release = Hold(server, "a");
        using var client = Batching(server);
        var put = client.PutAsync(Bytes("a"), Bytes("1"), cancel: Token).AsTask();
        await SeenAsync(server, "a");
        Assert.Equal(CallOutcome.Ok, (await client.GetAsync(Bytes("b"), cancel: Token)).Outcome);
        release.SetResult();
        Assert.Equal(CallOutcome.Ok, (await put).Outcome);
    }

    [Fact]
    public async Task A_command_that_is_refused_for_now_holds_up_neither_its_company_nor_those_behind()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        var isFull = true;
        server.Script = seen =>
            seen.Key == "grows" && Volatile.Read(ref isFull) ? new Twist.Refuse(429, "memory_full", RetryAfter: "1") : null;
        var release = Hold(server, "first");
        using var client = Batching(server);
        var first = client.PutAsync(Bytes("first"), Bytes("1"), cancel: Token).AsTask();
        await SeenAsync(server, "first");
        var grows = client.PutAsync(Bytes("grows"), Bytes("1"), cancel: Token).AsTask();
        var company = client.PutAsync(Bytes("a"), Bytes("1"), cancel: Token).AsTask();
        release.SetResult();
        Assert.Equal((CallOutcome.Ok, CallOutcome.Ok), ((await first).Outcome, (await company).Outcome));
        Assert.Equal(CallOutcome.Ok, (await client.DeleteAsync(Bytes("a"), cancel: Token)).Outcome);
        Assert.False(grows.IsCompleted);
        await Clock.TimerAsync(Seconds(1));
        Volatile.Write(ref isFull, false);
        Clock.Advance(Seconds(1));
        Assert.Equal(CallOutcome.Ok, (await grows).Outcome);
    }

    [Theory]
    [InlineData("too_large")]
    [InlineData("forbidden")]
    public async Task A_call_that_is_refused_for_good_is_refused_alone(string code)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = static seen => seen.Key == "secret" ? new Twist.Refuse(403, "forbidden") { EndsBatch = true } : null;
        var release = Hold(server, "first");
        using var client = Batching(server);
        var first = client.PutAsync(Bytes("first"), Bytes("1"), cancel: Token).AsTask();
        await SeenAsync(server, "first");
        var key = code == "forbidden" ? Bytes("secret") : new byte[(4 << 10) + 1];
        var wrong = client.PutAsync(key, Bytes("1"), cancel: Token).AsTask();
        var company = client.IncrementAsync(Bytes("n"), cancel: Token).AsTask();
        release.SetResult();
        Assert.Equal((CallOutcome.Failed, code), ((await wrong).Outcome, (await wrong).Error!.Code));
        Assert.Equal((CallOutcome.Ok, CallOutcome.Ok, 1), ((await first).Outcome, (await company).Outcome, (await company).Value));
    }

    [Fact]
    public async Task Calls_wait_50_ms_for_one_that_is_never_answered()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = static seen => seen.Key == "hangs" ? new Twist.Hang(Apply: false) : null;
        using var client = Batching(server);
        using var stop = new CancellationTokenSource();
        var hangs = client.PutAsync(Bytes("hangs"), Bytes("1"), cancel: stop.Token).AsTask();
        await SeenAsync(server, "hangs");
        var behind = client.PutAsync(Bytes("a"), Bytes("1"), cancel: Token).AsTask();
        Clock.Advance(Seconds(0.049));
        var last = client.PutAsync(Bytes("b"), Bytes("1"), cancel: Token).AsTask();
        Clock.Advance(Seconds(0.001));
        Assert.Equal((CallOutcome.Ok, CallOutcome.Ok), ((await behind).Outcome, (await last).Outcome));
        Assert.Single(Writes(server).Skip(1).Select(BatchOf).Distinct(StringComparer.Ordinal));
        await stop.CancelAsync();
        Assert.Equal(CallOutcome.Unknown, (await hangs).Outcome);
    }

    [Fact]
    [Trait("Hazard", "34")]
    public async Task An_interrupted_call_leaves_the_others_alone_and_its_memory_to_the_caller()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        var isRefused = false;
        server.Script = seen => seen.Key == "a" && !isRefused && (isRefused = true) ? new Twist.Refuse(504, "indeterminate") : null;
        var (first, second) = (Hold(server, "first"), Hold(server, "b"));
        using var client = Make(server, static o => o with { AutoBatch = true, TimeProvider = new ManualClock(Pauses.Skipped) });
        using var stop = new CancellationTokenSource();
        var before = client.PutAsync(Bytes("first"), Bytes("1"), cancel: Token).AsTask();
        await SeenAsync(server, "first");

        // The first call waits, and nothing of it was sent. The second call is under way.
        using var stopWaiting = new CancellationTokenSource();
        var waiting = client.PutAsync(Bytes("never"), Bytes("1"), cancel: stopWaiting.Token).AsTask();
        var value = "original"u8.ToArray();
        var interrupted = client.PutAsync(Bytes("a"), value, cancel: stop.Token).AsTask();
        var other = client.PutAsync(Bytes("b"), Bytes("1"), cancel: Token).AsTask();
        await stopWaiting.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => waiting);
        first.SetResult();
        await SeenAsync(server, "a");
        await stop.CancelAsync();
        Assert.Equal((CallOutcome.Unknown, "interrupted"), ((await interrupted).Outcome, (await interrupted).Error!.Code));
        value.AsSpan().Fill((byte)'-');
        second.SetResult();
        Assert.Equal((CallOutcome.Ok, CallOutcome.Ok), ((await before).Outcome, (await other).Outcome));
        await server.UntilAsync(() => server.Applied.Contains("a"), "the interrupted put is sent again");
        Assert.Equal(("original", null), (server.Get("a"), server.Get("never")));
    }

    [Fact]
    public async Task A_write_in_doubt_without_keys_ends_at_once_as_unknown()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = static seen => seen.Key == "b" ? new Twist.Refuse(504, "indeterminate") : null;
        var release = Hold(server, "first");
        using var client = Make(server, static o => o with { AutoBatch = true, ExactlyOnce = false });
        var first = client.PutAsync(Bytes("first"), Bytes("1"), cancel: Token).AsTask();
        await SeenAsync(server, "first");
        var calls = new[] { "a", "b", "c" }.Select(key => client.PutAsync(Bytes(key), Bytes("1"), cancel: Token).AsTask()).ToArray();
        release.SetResult();
        Assert.Equal("Ok Unknown Ok", string.Join(' ', (await Task.WhenAll(calls)).Select(static r => r.Outcome)));
        Assert.Equal(CallOutcome.Ok, (await first).Outcome);
        Assert.Single(server.Requests, static seen => seen.Key == "b");
    }

    [Theory]
    [InlineData(ShardMode.Quorum)]
    [InlineData(ShardMode.Async)]
    public async Task Where_shards_issue_the_keys_each_put_goes_by_itself(ShardMode mode)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.SwitchTo(mode);
        using var client = Batching(server);
        await PutAllAsync();
        var seen = server.Requests.Count;
        await PutAllAsync();
        Assert.All(server.Requests.Skip(seen), static r => Assert.StartsWith("/kv/", r.Target, StringComparison.Ordinal));

        async Task PutAllAsync()
        {
            var puts = Enumerable.Range(0, 20).Select(i => client.PutAsync(Bytes($"k{i}"), Bytes("1"), cancel: Token).AsTask());
            Assert.All(await Task.WhenAll(puts), static r => Assert.Equal(CallOutcome.Ok, r.Outcome));
        }
    }

    /// <summary>Delays the server's answer to writes of this key until the task is done.</summary>
    private static TaskCompletionSource Hold(NodeProxy server, string key)
    {
        var release = new TaskCompletionSource();
        var script = server.Script;
        server.Script = seen => seen.Key == key && seen.Method != "GET" ? new Twist.Wait(release.Task) : script(seen);
        return release;
    }

    private static Task SeenAsync(NodeProxy server, string key) =>
        server.UntilAsync(() => server.Requests.Any(seen => seen.Key == key), $"{key} has arrived");

    private static IEnumerable<Seen> Writes(NodeProxy server) => server.Requests.Where(static seen => seen.Method != "GET");

    private static string BatchOf(Seen seen) => seen.IdempotencyKey;

    private FlotillaClient Batching(NodeProxy server) => Make(server, static o => o with { AutoBatch = true });
}
