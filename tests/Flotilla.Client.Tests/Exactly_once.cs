using Flotilla.Topology.Descriptors;

namespace Flotilla.Client.Tests;

/// <summary>Writes whose answers are lost are retried under their idempotency key, and executed once (hazard 34).</summary>
public sealed class Exactly_once : ClientTest
{
    public static TheoryData<Twist> Losses =>
    [
        new Twist.Break(Apply: true), new Twist.Break(Apply: false), new Twist.Hang(Apply: true), new Twist.Hang(Apply: false),
        new Twist.Refuse(500, "internal"), new Twist.Refuse(502, "bad_gateway"),
        new Twist.Refuse(504, "indeterminate"), new Twist.Refuse(408, "request_timeout"),
    ];

    [Theory]
    [MemberData(nameof(Losses))]
    [Trait("Hazard", "34")]
    public async Task A_write_whose_outcome_is_unknown_is_sent_again_under_its_key_and_happens_once(Twist loss)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        var left = 2;
        server.Script = _ => Interlocked.Decrement(ref left) >= 0 ? loss : null;
        server.Hanging = () => Clock.Advance(Seconds(6));
        using var client = Make(server, static o => o with { Timeout = Seconds(30) });
        var counted = await client.IncrementAsync(Key, 5, Token);
        Assert.Equal((CallOutcome.Ok, 5L), (counted.Outcome, counted.Value));
        Assert.Equal("5", server.Get("k"));
        Assert.Single(server.Applied);
        Assert.Equal(3, server.Requests.Count);
        Assert.Single(server.Requests.Select(r => r.IdempotencyKey).Distinct());
        Assert.Equal(["", "true", "true"], server.Requests.Select(r => r.Headers["Idempotency-Retry"].ToString()));
    }

    [Fact]
    [Trait("Hazard", "34")]
    public async Task A_conditional_write_whose_answer_is_lost_is_no_mismatch_with_itself()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var client = Make(server);
        var first = await client.PutAsync(Key, "1"u8.ToArray(), cancel: Token);
        var left = 1;
        server.Script = _ => Interlocked.Decrement(ref left) >= 0 ? new Twist.Break(Apply: true) : null;
        var swapped = await client.PutAsync(Key, "2"u8.ToArray(), new PutOptions { IfVersion = first.Version }, Token);
        Assert.Equal((CallOutcome.Ok, server.VersionOf("k")), (swapped.Outcome, swapped.Version));
        left = 1;
        Assert.Equal(CallOutcome.Ok, (await client.DeleteAsync(Key, swapped.Version, Token)).Outcome);
        Assert.Null(server.Get("k"));
    }

    [Fact]
    public async Task Every_call_has_a_key_of_its_own_with_a_life_beyond_its_time()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var one = Make(server);
        using var other = Make(server);
        foreach (var client in new[] { one, other, one, other })
        {
            await client.PutAsync(Key, Key, cancel: Token);
            await client.GetAsync(Key, cancel: Token);
        }

        var keys = server.Requests.Where(r => r.Method != "GET").Select(r => r.IdempotencyKey).ToArray();
        Assert.Equal(4, keys.Distinct().Count());
        Assert.All(keys, key => Assert.Contains(";life=30;until=", key, StringComparison.Ordinal));
        Assert.All(keys, key => Assert.Equal(20_000, UntilOf(key) - Clock.GetUtcNow().ToUnixTimeMilliseconds()));
        Assert.All(server.Requests, r => Assert.Equal(r.Method == "GET", !r.Headers.ContainsKey("Idempotency-Key")));
    }

    [Theory]
    [InlineData(86_400_000)]
    [InlineData(-86_400_000)]
    [Trait("Hazard", "33")]
    public async Task A_clock_that_is_wrong_by_a_day_costs_one_refusal(long aheadMs)
    {
        await using var server = await NodeProxy.StartAsync();
        (aheadMs > 0 ? server.Clock : Clock).Advance(TimeSpan.FromMilliseconds(Math.Abs(aheadMs)));
        using var client = Make(server);
        Assert.Equal(CallOutcome.Ok, (await client.IncrementAsync(Key, 1, Token)).Outcome);
        Assert.Equal(2, server.Requests.Count);
        Assert.Equal("", server.Requests.Last().Headers["Idempotency-Retry"].ToString());
        Assert.Equal(CallOutcome.Ok, (await client.IncrementAsync(Key, 1, Token)).Outcome);
        Assert.Equal(3, server.Requests.Count);
        Assert.Equal("2", server.Get("k"));
    }

    [Fact]
    [Trait("Hazard", "35")]
    public async Task A_server_whose_time_is_never_right_ends_the_write_as_failed()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = _ => new Twist.Refuse(409, "key_expired", LogTimeMs: 5);
        using var client = Make(server);
        Assert.Equal(
            (CallOutcome.Failed, "key_expired"),
            (await client.IncrementAsync(Key, 1, Token)) is var end ? (end.Outcome, end.Error!.Code) : default);
        Assert.Equal(4, server.Requests.Count);
    }

    [Fact]
    [Trait("Hazard", "34")]
    public async Task In_a_register_mode_the_shard_issues_the_keys_and_a_write_whose_answer_is_lost_is_sent_again_under_its_own()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.SwitchTo(ShardMode.Quorum);
        using var client = Make(server);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, "1"u8.ToArray(), cancel: Token)).Outcome);
        Assert.Equal(["own", "asks", "issued"], KeysSent(0));
        Assert.Equal(CallOutcome.Ok, (await client.DeleteAsync(Key, cancel: Token)).Outcome);
        Assert.Equal(["asks", "issued"], KeysSent(3));

        var broken = false;
        server.Script = seen =>
            !broken && seen.Headers.ContainsKey("Idempotency-Key") && (broken = true)
                ? new Twist.Break(Apply: true)
                : null;
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, "2"u8.ToArray(), cancel: Token)).Outcome);
        Assert.Equal(["asks", "issued", "issued again"], KeysSent(5));
        Assert.Single(server.Requests.Skip(6).Select(static r => r.IdempotencyKey).Distinct());

        server.SwitchTo(ShardMode.Raft);
        Assert.Equal(CallOutcome.Ok, (await client.GetAsync(Key, cancel: Token)).Outcome);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, "4"u8.ToArray(), cancel: Token)).Outcome);
        Assert.Equal(["own", "own"], KeysSent(9)); // The refusal of the first tells the new stretch of the log.

        string[] KeysSent(int after) => [.. server.Requests.Skip(after).Select(static r =>
            r.Target.Contains("prepare=true", StringComparison.Ordinal) ? "asks"
            : IsOwn(r.IdempotencyKey) ? "own"
            : r.Headers.ContainsKey("Idempotency-Retry") ? "issued again" : "issued")];
    }

    [Fact]
    [Trait("Hazard", "52")]
    public async Task A_write_begins_anew_if_the_key_that_was_issued_for_it_ended_and_nothing_was_done()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.SwitchTo(ShardMode.Async);
        using var client = Make(server);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, "1"u8.ToArray(), cancel: Token)).Outcome);
        server.Script = seen =>
        {
            if (!seen.Headers.ContainsKey("Idempotency-Key"))
            {
                return null;
            }

            // The answer is lost. Before the retry arrives, the shard has left the mode without executing the write.
            server.SwitchTo(ShardMode.Raft);
            server.Script = static _ => null;
            return new Twist.Break(Apply: false);
        };
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, "2"u8.ToArray(), cancel: Token)).Outcome);
        Assert.Equal("2", server.Get("k"));
        Assert.True(IsOwn(server.Requests.Last().IdempotencyKey));
    }

    [Theory, Slow]
    [InlineData(true)]
    [InlineData(false)]
    [Trait("Hazard", "34")]
    [Trait("Hazard", "52")]
    public async Task What_a_register_mode_overtakes_before_its_answer_is_told_apart_from_what_was_done(bool applied)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var client = Make(server);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, "1"u8.ToArray(), cancel: Token)).Outcome);
        LoseAnswerAndSwitch();
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, "2"u8.ToArray(), cancel: Token)).Outcome);
        Assert.Equal("2", server.Get("k"));
        Assert.Equal(2, server.Applied.Count);

        // Registers can't execute an increment. It is refused there once the client knows that it was not executed before.
        server.SwitchTo(ShardMode.Raft);
        Assert.Equal(CallOutcome.Ok, (await client.IncrementAsync(Key, 1, Token)).Outcome); // Tells the client the stretch.
        LoseAnswerAndSwitch();
        var counted = await client.IncrementAsync(Key, 1, Token);
        Assert.Equal(
            applied ? (CallOutcome.Ok, null) : (CallOutcome.Failed, "unsupported_in_mode"),
            (counted.Outcome, counted.Error?.Code));

        void LoseAnswerAndSwitch()
        {
            var attempts = 0;
            server.Script = _ =>
            {
                if (++attempts == 2)
                {
                    server.SwitchTo(ShardMode.Quorum);
                }

                return attempts == 1 ? new Twist.Break(applied) : null;
            };
        }
    }

    [Fact]
    [Trait("Hazard", "52")]
    public async Task Keys_are_drawn_for_the_stretch_of_the_log_that_the_shard_names()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var client = Make(server);
        Assert.Equal(CallOutcome.Ok, (await client.IncrementAsync(Key, 1, Token)).Outcome);
        Assert.Single(server.Requests);

        server.SwitchTo(ShardMode.Quorum);
        server.SwitchTo(ShardMode.Raft);
        Assert.Equal(CallOutcome.Ok, (await client.IncrementAsync(Key, 1, Token)).Outcome);
        Assert.Equal(3, server.Requests.Count);
        Assert.Equal(CallOutcome.Ok, (await client.IncrementAsync(Key, 1, Token)).Outcome);
        Assert.Equal(4, server.Requests.Count);
        Assert.Equal("3", server.Get("k"));
    }

    [Fact]
    [Trait("Hazard", "52")]
    public async Task Beside_a_shard_that_issues_keys_those_of_a_log_are_drawn_by_the_client_with_its_short_life()
    {
        await using var server = await NodeProxy.StartAsync(Clock, shards: 2);
        server.SwitchTo(ShardMode.Quorum, shard: 1);
        server.SwitchTo(ShardMode.Quorum, shard: 2);
        server.SwitchTo(ShardMode.Raft, shard: 2);
        using var client = Make(server);
        var issuing = server.KeyIn(shard: 1);
        var logging = server.KeyIn(shard: 2);
        for (var round = 0; round < 3; round++)
        {
            Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Bytes(issuing), "1"u8.ToArray(), cancel: Token)).Outcome);
            Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Bytes(logging), "1"u8.ToArray(), cancel: Token)).Outcome);
        }

        var logged = server.Requests.Where(r => r.Key == logging).ToList();
        Assert.Contains("prepare=true", logged[0].Target, StringComparison.Ordinal); // The shard might have been in quorum.
        Assert.Equal(4, logged.Count);
        Assert.All(
            logged.Skip(1),
            static r => Assert.Matches("^flotilla:log:1.2:.*;life=[0-9]+;until=", r.IdempotencyKey));
    }

    [Fact]
    public async Task Conditions_that_a_register_mode_does_not_carry_are_refused_in_its_own_words()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.SwitchTo(ShardMode.Quorum);
        using var client = Make(server);
        Assert.Equal(
            (CallOutcome.Failed, "unsupported_in_mode"),
            (await client.IncrementAsync(Key, 1, Token)) is var end ? (end.Outcome, end.Error!.Code) : default);
        Assert.Equal(
            (CallOutcome.Failed, "unsupported_in_mode"),
            (await client.PutAsync(Key, Key, new PutOptions { IfAbsent = true }, Token))
                is var put ? (put.Outcome, put.Error!.Code) : default);
        server.Script = static _ => new Twist.Refuse(409, "unsupported_in_mode");
        Assert.Equal(
            (CallOutcome.Failed, "unsupported_in_mode"),
            (await client.PutAsync(Key, Key, cancel: Token)) is var plain ? (plain.Outcome, plain.Error!.Code) : default);
        Assert.DoesNotContain(server.Requests.Take(2), static r => r.Target.Contains("prepare", StringComparison.Ordinal));
    }

    [Fact]
    [Trait("Hazard", "52")]
    public async Task A_write_that_no_register_mode_carries_keeps_the_clients_key_since_the_mode_may_be_another_by_now()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.SwitchTo(ShardMode.Quorum);
        using var client = Make(server);
        Assert.Equal(CallOutcome.NotFound, (await client.GetAsync(Key, cancel: Token)).Outcome); // Tells the client the mode.

        server.SwitchTo(ShardMode.Raft);
        var seen = 0;

        // The first attempt is refused, and tells the new stretch.
        server.Script = _ => ++seen == 2 ? new Twist.Break(Apply: true) : null;
        Assert.Equal((CallOutcome.Ok, 1L), (await client.IncrementAsync(Key, 1, Token)) is var end ? (end.Outcome, end.Value) : default);
    }

    [Theory]
    [InlineData(429, "overloaded")]
    [InlineData(503, "no_quorum")]
    [InlineData(413, "too_large")]
    [InlineData(409, "not_leader")]
    [InlineData(409, "unsupported_in_mode")]
    [InlineData(404, "unknown_route")]
    [Trait("Hazard", "34")]
    public async Task What_refuses_a_retry_is_never_the_end_of_the_write(int status, string code)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        var seen = 0;
        server.Script = _ =>
            ++seen == 1 ? new Twist.Break(Apply: true)
            : seen <= 3 ? new Twist.Refuse(status, code, RetryAfter: status == 429 ? "1" : null)
            : null;
        using var client = Make(server);
        var counted = await client.IncrementAsync(Key, 1, Token);
        Assert.Equal((CallOutcome.Ok, 1L), (counted.Outcome, counted.Value));

        seen = 0;
        server.Script = _ =>
            ++seen == 1 ? new Twist.Break(Apply: true)
            : new Twist.Refuse(status, code, RetryAfter: status == 429 ? "1" : null);
        var unknown = await client.IncrementAsync(Key, 1, Token);
        Assert.Equal((CallOutcome.Unknown, "broken_connection"), (unknown.Outcome, unknown.Error!.Code));
    }

    [Fact]
    [Trait("Hazard", "35")]
    public async Task What_nobody_can_tell_any_more_is_not_asked_for_until_time_is_up()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        var seen = 0;
        server.Script = _ => ++seen == 1 ? new Twist.Break(Apply: true)
            : new Twist.Refuse(504, "indeterminate", Detail: "forgotten") { Forgotten = true };
        using var client = Make(server);
        var unknown = await client.IncrementAsync(Key, 1, Token);
        Assert.Equal((CallOutcome.Unknown, "broken_connection", 2), (unknown.Outcome, unknown.Error!.Code, server.Requests.Count));
        Assert.EndsWith("a later retry was answered with 504: forgotten", unknown.Error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task What_executing_it_came_to_is_the_end_of_the_write()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        var seen = 0;
        server.Script = _ => ++seen == 1 ? new Twist.Break(Apply: false) : new Twist.Refuse(400, "bad_request");
        using var client = Make(server);
        Assert.Equal(
            (CallOutcome.Failed, "bad_request"),
            (await client.IncrementAsync(Key, 1, Token)) is var end ? (end.Outcome, end.Error!.Code) : default);
    }

    [Fact]
    [Trait("Hazard", "34")]
    public async Task A_lost_answer_is_asked_for_at_the_next_endpoint_which_is_told_to_forward()
    {
        await using var lost = await NodeProxy.StartAsync(Clock);
        await using var other = await NodeProxy.StartAsync(Clock);
        lost.Script = _ => new Twist.Break(Apply: false);
        using var client = Make([lost.Address, other.Address]);
        Assert.Equal(CallOutcome.Ok, (await client.IncrementAsync(Key, 1, Token)).Outcome);
        Assert.Contains("forward=true", Assert.Single(other.Requests).Target, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_call_that_is_cancelled_in_doubt_is_unknown_at_once()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var cancel = new CancellationTokenSource();
        var seen = 0;
        server.Script = _ =>
        {
            if (++seen == 3)
            {
                cancel.Cancel();
            }

            return seen == 1 ? new Twist.Break(Apply: true) : new Twist.Refuse(503, "no_quorum");
        };
        using var client = Make(server);
        var counted = await client.IncrementAsync(Key, 1, cancel.Token);
        Assert.Equal((CallOutcome.Unknown, "interrupted"), (counted.Outcome, counted.Error!.Code));
        Assert.Equal(3, server.Requests.Count);
    }

    private static bool IsOwn(string key) => key.StartsWith("flotilla:log:", StringComparison.Ordinal);

    private static long UntilOf(string key) => long.Parse(key.Split(";until=")[1], System.Globalization.CultureInfo.InvariantCulture);
}
