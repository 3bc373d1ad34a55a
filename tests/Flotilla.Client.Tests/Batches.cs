using System.Text;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Client.Tests;

/// <summary>Many commands in one call: which ones the client retries, and the result of each.</summary>
public sealed class Batches : ClientTest
{
    [Fact]
    public async Task Each_command_ends_as_the_single_call_does()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Set("there", "x"u8.ToArray());
        var there = server.VersionOf("there");
        using var client = Make(server);
        var results = await client.BatchAsync(
            [
                BatchCommand.Put("a"u8.ToArray(), "1"u8.ToArray()),
                BatchCommand.Get("a"u8.ToArray()),
                BatchCommand.Put(Bytes("\u00ff\u0001"), new byte[] { 0, 255 }, new PutOptions { TimeToLive = TimeSpan.FromSeconds(9) }),
                BatchCommand.Get(Bytes("\u00ff\u0001")),
                BatchCommand.Put("there"u8.ToArray(), "y"u8.ToArray(), new PutOptions { IfAbsent = true }),
                BatchCommand.Delete("there"u8.ToArray(), ifVersion: there),
                BatchCommand.Delete("there"u8.ToArray()),
                BatchCommand.Get("there"u8.ToArray()),
                BatchCommand.Increment("n"u8.ToArray(), -7),
            ],
            cancel: Token);
        var a = server.VersionOf("a");
        var bytes = server.VersionOf("\u00ff\u0001");
        var n = server.VersionOf("n");
        Assert.Equal(
            $"Ok::{a} Ok:1:{a} Ok::{bytes} Ok:\0\u00ff:{bytes} VersionMismatch::{there} Ok:: NotFound:: NotFound:: Ok:-7:{n}",
            string.Join(' ', results.Select(static r => $"{r.Outcome}:{Encoding.Latin1.GetString(r.Value.Span)}:{r.Version}")));
        Assert.All(results, static r => Assert.Equal(r.Outcome == CallOutcome.Ok, r.Error is null));
        Assert.Empty(await client.BatchAsync([], cancel: Token));
    }

    [Fact]
    public async Task A_refused_write_is_not_sent_again_when_the_answer_could_come_too_late()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var client = Make(server);
        server.Script = static _ => new Twist.Refuse(503, "no_quorum");
        var results = await client.BatchAsync([Put("a", "1"), Put("b", "2")], cancel: Token);
        Assert.All(results, static result => Assert.Equal(CallOutcome.Unavailable, result.Outcome));

        // The last attempt has 2 s of the 10 s left. The longest pause is 0.2 s.
        Assert.InRange(Clock.Elapsed, Seconds(7.8), Seconds(8));
    }

    [Fact, Trait("Hazard", "34")]
    public async Task A_batch_whose_answer_was_lost_is_sent_again_and_counts_once()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        var broken = 0;
        server.Script = seen => seen.Key == "n3" && Interlocked.Increment(ref broken) <= 2 ? new Twist.Break(Apply: true) : null;
        using var client = Make(server);
        var results =
            await client.BatchAsync([.. Enumerable.Range(0, 9).Select(static i => BatchCommand.Increment(Bytes($"n{i}")))], cancel: Token);
        Assert.All(results, static r => Assert.Equal("1", Encoding.ASCII.GetString(r.Value.Span)));
        Assert.Equal((27, 9), (server.Requests.Count, server.Applied.Count));
        Assert.Equal([false, true, true], server.Requests.Where(static r => r.Key == "n0").Select(
            static r => r.Headers.ContainsKey("Idempotency-Retry")));
    }

    [Fact, Trait("Hazard", "34")]
    public async Task A_command_in_doubt_is_asked_for_again_under_its_name_and_no_other_is()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        var left = 2;
        server.Script = seen => seen.Key == "n1" && Interlocked.Decrement(ref left) >= 0 ? new Twist.Refuse(504, "indeterminate") : null;
        using var client = Make(server);
        var results = await client.BatchAsync([BatchCommand.Increment(Bytes("n0")), BatchCommand.Increment(Bytes("n1"))], cancel: Token);
        Assert.All(results, static r => Assert.Equal(CallOutcome.Ok, r.Outcome));
        Assert.Equal("n0 n1 n1 n1", string.Join(' ', server.Requests.Select(static r => r.Key)));
        Assert.Single(server.Requests.Where(static r => r.Key == "n1").Select(static r => (r.IdempotencyKey, r.Place)).Distinct());
    }

    [Fact, Trait("Hazard", "34")]
    public async Task A_command_whose_end_nobody_can_tell_any_more_is_unknown_at_once()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = static seen => seen.Key == "n1" ? new Twist.Refuse(504, "indeterminate") { Forgotten = true } : null;
        using var client = Make(server);
        var results = await client.BatchAsync([BatchCommand.Increment(Bytes("n0")), BatchCommand.Increment(Bytes("n1"))], cancel: Token);
        Assert.Equal((CallOutcome.Ok, CallOutcome.Unknown), (results[0].Outcome, results[1].Outcome));
        Assert.Equal("n0 n1", string.Join(' ', server.Requests.Select(static r => r.Key)));
    }

    [Theory]
    [InlineData(429, "overloaded")]
    [InlineData(503, "no_quorum")]
    [InlineData(409, "not_leader")]
    public async Task What_was_refused_for_now_begins_anew_without_the_rest(int status, string code)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        var left = 3;
        server.Script = seen => seen.Key == "b" && Interlocked.Decrement(ref left) >= 0 ? new Twist.Refuse(status, code) : null;
        using var client = Make(server, static o => o with { ExactlyOnce = false });
        var results = await client.BatchAsync([Put("a", "1"), Put("b", "2"), Put("c", "3")], cancel: Token);
        Assert.All(results, static r => Assert.Equal(CallOutcome.Ok, r.Outcome));
        Assert.Equal("a b c b b b", string.Join(' ', server.Requests.Select(static r => r.Key)));
    }

    [Fact]
    public async Task The_order_of_writes_of_one_key_is_not_turned_round()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        var refused = false;
        server.Script = _ => !refused && (refused = true) ? new Twist.Refuse(429, "overloaded") : null;
        using var client = Make(server);
        var results = await client.BatchAsync([Put("a", "1"), Put("a", "2")], cancel: Token);
        Assert.Equal((CallOutcome.Unavailable, CallOutcome.Ok, "2"), (results[0].Outcome, results[1].Outcome, server.Get("a")));
    }

    [Fact]
    public async Task Increments_and_what_nothing_has_overtaken_go_on_and_gets_behind_them_are_read_again()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        var (attempt, refused) = (0, new[] { 0, 3 });
        server.Script = _ => refused.Contains(attempt++) ? new Twist.Refuse(504, "indeterminate") : null;
        using var client = Make(server);
        var results = await client.BatchAsync(
            [BatchCommand.Increment(Bytes("n")), BatchCommand.Increment(Bytes("n")), BatchCommand.Get(Bytes("a")), Put(
                "a", "1"), BatchCommand.Get(Bytes("a"))], cancel: Token);
        Assert.Equal("2 1 -  1", string.Join(
            ' ', results.Select(static r => r.Outcome == CallOutcome.Ok ? Encoding.ASCII.GetString(r.Value.Span) : "-")));
        Assert.Equal("n n a a a n a a", string.Join(' ', server.Requests.Select(static r => r.Key)));
    }

    [Fact, Slow]
    public async Task Without_keys_a_lost_answer_leaves_writes_unknown()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = static seen => seen.Key == "a" ? new Twist.Break(Apply: true) : null;
        using var client = Make(server, static o => o with { ExactlyOnce = false });
        var results = await client.BatchAsync([Put("a", "1"), BatchCommand.Get(Bytes("b"))], cancel: Token);
        Assert.Equal((CallOutcome.Unknown, CallOutcome.Unavailable), (results[0].Outcome, results[1].Outcome));
        Assert.Equal(2, server.Requests.Count);
    }

    [Theory]
    [InlineData(ShardMode.Quorum)]
    [InlineData(ShardMode.Async)]
    public async Task Where_shards_issue_the_keys_each_put_gets_one_and_what_the_mode_does_not_carry_is_told(ShardMode mode)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.SwitchTo(mode);
        server.Set("d", "x"u8.ToArray());
        using var client = Make(server);
        var results = await client.BatchAsync(
            [Put("a", "1"), BatchCommand.Increment(Bytes("n")), BatchCommand.Get(Bytes("a")), Put("a", "2"), BatchCommand.Delete(
                Bytes("d"))], cancel: Token);
        Assert.Equal("Ok Failed Ok Ok Ok", string.Join(' ', results.Select(static r => r.Outcome)));
        Assert.Equal("unsupported_in_mode", results[1].Error!.Code);
        Assert.Equal(("1", "2", null), (Encoding.ASCII.GetString(results[2].Value.Span), server.Get("a"), server.Get("d")));
    }

    [Fact]
    public async Task Direct_routing_sends_each_leader_its_part_and_finds_a_new_one()
    {
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 2, shards: 2, Clock);
        await cluster.LeadAsync(node: 0, shard: 1);
        await cluster.LeadAsync(node: 1, shard: 2);
        var first = cluster[0];
        var second = cluster[1];
        using var client = Make(first, static o => o with { DirectRouting = true });
        var puts = Enumerable.Range(0, 50).Select(static i => Put($"k{i}", "v")).ToArray();
        Assert.All(await client.BatchAsync(puts, cancel: Token), static r => Assert.Equal(CallOutcome.Ok, r.Outcome));
        Assert.Equal((50, false, false), (first.Count, first.Applied.IsEmpty, second.Applied.IsEmpty));

        // No command was refused or forwarded.
        var sent = first.Requests.Concat(second.Requests).Where(static seen => seen.Method == "PUT").ToList();
        Assert.Equal(Enumerable.Repeat("/batch?forward=false", 50), sent.Select(static seen => seen.Target));

        // The second node is no longer the leader, and refuses the commands. The client then sends a batch that may be forwarded.
        await cluster.LeadAsync(node: 0, shard: 2);
        first.Applied.Clear();
        Assert.All(await client.BatchAsync(puts, cancel: Token), static r => Assert.Equal(CallOutcome.Ok, r.Outcome));
        Assert.Equal(50, first.Applied.Count);
    }

    [Fact]
    public async Task Interrupted_it_says_what_was_not_sent_and_what_is_unknown()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(Token);
        server.Script = _ =>
        {
            stop.Cancel();
            return new Twist.Hang(Apply: false);
        };
        using var client = Make(server);
        var results = await client.BatchAsync([Put("a", "1"), BatchCommand.Get(Bytes("b"))], cancel: stop.Token);
        Assert.Equal((CallOutcome.Unknown, CallOutcome.Unavailable), (results[0].Outcome, results[1].Outcome));
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => client.BatchAsync([Put("a", "1")], cancel: stop.Token));
    }

    [Fact]
    public async Task An_atomic_batch_ends_as_one()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Set("{a}1", "x"u8.ToArray());
        var version = server.VersionOf("{a}1");
        using var client = Make(server);
        var done = await client.AtomicAsync(
            [BatchCommand.Check(Bytes("{a}1"), version), BatchCommand.Check(Bytes("{a}2"), null), Put("{a}2", "y")], Token);
        Assert.Equal((CallOutcome.Ok, 3, server.VersionOf("{a}2")), (done.Outcome, done.Results.Count, done.Results[2].Version));
        var failed = await client.AtomicAsync([BatchCommand.Increment(Bytes("{a}n")), BatchCommand.Check(Bytes("{a}1"), null)], Token);
        Assert.Equal(
            (CallOutcome.VersionMismatch, 0, version, 1), (failed.Outcome, failed.Results.Count, failed.Version, failed.Error!.Command));
    }

    private static BatchCommand Put(string key, string value) => BatchCommand.Put(Bytes(key), Bytes(value));
}
