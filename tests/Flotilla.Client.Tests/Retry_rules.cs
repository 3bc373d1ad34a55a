using System.Net;
using System.Net.Sockets;
using System.Text;
using Flotilla.Contracts;

namespace Flotilla.Client.Tests;

/// <summary>Which requests the client retries, and which it never retries (hazard 34).</summary>
public sealed class Retry_rules : ClientTest
{
    [Theory]
    [InlineData("1.0.1.0\"\r\nX-Injected: 1")]
    [InlineData("newest")]
    public async Task What_is_no_version_is_refused_before_it_is_sent(string version)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var client = Make(server);
        var put = await client.PutAsync(
            "a"u8.ToArray(),
            "1"u8.ToArray(),
            new PutOptions { IfVersion = version },
            Token);
        Assert.Equal((CallOutcome.Failed, "bad_request", 0), (put.Outcome, put.Error!.Code, server.Requests.Count));
    }

    [Fact]
    public async Task A_put_and_a_get_give_value_and_version()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var client = Make(server);
        var put = await client.PutAsync(Key, Value, cancel: Token);
        var get = await client.GetAsync(Key, cancel: Token);
        Assert.Equal(CallOutcome.Ok, put.Outcome);
        Assert.Equal(CallOutcome.Ok, get.Outcome);
        Assert.Equal("v", Encoding.UTF8.GetString(get.Value.Span));
        Assert.Equal(put.Version, get.Version);
        Assert.Equal(
            CallOutcome.NotFound,
            (await client.GetAsync("none"u8.ToArray(), cancel: Token)).Outcome);
    }

    [Theory]
    [InlineData(409, "not_leader")]
    [InlineData(429, "overloaded")]
    [InlineData(503, "no_quorum")]
    [InlineData(503, "replica_unavailable")]
    public async Task A_write_that_was_refused_for_now_is_sent_again(int status, string code)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        var left = 3;
        server.Script = _ =>
            Interlocked.Decrement(ref left) >= 0
                ? new Twist.Refuse(status, code, RetryAfter: status == 429 ? "0" : null)
                : null;
        using var client = Make(server);
        var put = await client.PutAsync(Key, Value, cancel: Token);
        Assert.Equal(CallOutcome.Ok, put.Outcome);
        Assert.Equal(4, server.Requests.Count);
        Assert.Single(server.Applied);
    }

    [Fact]
    public async Task A_node_that_belongs_to_no_cluster_is_passed_over_at_once()
    {
        await using var waiting = await NodeProxy.StartAsync(Clock);
        await using var server = await NodeProxy.StartAsync(Clock);
        waiting.Script = _ => new Twist.Refuse(503, "not_joined", RetryAfter: "60");
        using var client = Make(server, o => o with { Endpoints = [waiting.Address, server.Address] });

        // After this answer the client prefers other nodes for a second.
        foreach (var (later, requested) in new[] { (0, 1), (0.999, 1), (0.001, 2) })
        {
            Clock.Advance(Seconds(later));
            Assert.Equal((CallOutcome.Ok, requested), ((await client.PutAsync(Key, Value, cancel: Token)).Outcome, waiting.Requests.Count));
        }

        Assert.Equal((3, Seconds(1)), (server.Requests.Count, Clock.Elapsed));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_node_that_ends_its_connections_is_left_for_another_before_it_stops(bool direct)
    {
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 2, shards: 1, Clock);
        await cluster.LeadAsync(node: 0);
        var leaving = cluster[0];
        var server = cluster[1];
        using var client = Make(leaving, o => o with { Endpoints = [leaving.Address, server.Address], DirectRouting = direct });
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Value, cancel: Token)).Outcome);
        Assert.Single(leaving.Applied);

        // The node still answers. Only the end of its connections says that it is leaving.
        leaving.Script = static seen => seen.Method == "PUT" ? new Twist.Leave() : null;
        foreach (var (later, applied) in new[] { (0, (2, 0)), (0, (2, 1)), (1.499, (2, 2)), (0.001, (3, 2)) })
        {
            Clock.Advance(Seconds(later));
            Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Value, cancel: Token)).Outcome);
            Assert.Equal(applied, (leaving.Applied.Count, server.Applied.Count));
        }
    }

    [Theory]
    [InlineData(500, "internal")]
    [InlineData(502, "bad_gateway")]
    [InlineData(504, "indeterminate")]
    [InlineData(408, "request_timeout")]
    [Trait("Hazard", "34")]
    public async Task A_write_without_a_key_that_may_have_happened_is_never_sent_again(int status, string code)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = _ => new Twist.Refuse(status, code);
        using var client = Make(server, o => o with { ExactlyOnce = false });
        var put = await client.PutAsync(Key, Value, cancel: Token);
        Assert.Equal(CallOutcome.Unknown, put.Outcome);
        Assert.Equal(code, put.Error!.Code);
        var delete = await client.DeleteAsync(Key, cancel: Token);
        Assert.Equal(CallOutcome.Unknown, delete.Outcome);
        Assert.Equal(2, server.Requests.Count);
    }

    [Theory]
    [InlineData(412)]
    [InlineData(429)]
    [InlineData(502)]
    [InlineData(503)]
    [Trait("Hazard", "34")]
    public async Task What_a_proxy_answers_says_nothing_of_the_write_behind_it(int status)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = _ => server.Requests.Count == 1 ? new Twist.Proxy(status) : null;
        using var plain = Make(server, o => o with { ExactlyOnce = false });
        var unclear = await plain.IncrementAsync(Key, 1, Token);
        Assert.Equal((CallOutcome.Unknown, $"http_{status}", 1), (unclear.Outcome, unclear.Error!.Code, server.Requests.Count));

        server.Script = _ => server.Requests.Count == 2 ? new Twist.Proxy(status) : null;
        using var client = Make(server);
        var sum = await client.IncrementAsync(Key, 1, Token);
        Assert.Equal((CallOutcome.Ok, 2, "2"), (sum.Outcome, sum.Value, server.Get("k")));
        Assert.Equal("true", server.Requests.Last().Headers["Idempotency-Retry"]);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    [Trait("Hazard", "34")]
    public async Task A_write_without_a_key_on_a_connection_that_breaks_has_an_unknown_outcome_and_is_never_sent_again(bool applied)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = _ => new Twist.Break(applied);
        using var client = Make(server, o => o with { ExactlyOnce = false });
        var put = await client.PutAsync(Key, Value, cancel: Token);
        Assert.Equal(CallOutcome.Unknown, put.Outcome);
        Assert.Equal("broken_connection", put.Error!.Code);
        Assert.Single(server.Requests);
    }

    [Fact]
    [Trait("Hazard", "34")]
    public async Task A_write_without_a_key_and_an_answer_has_an_unknown_outcome_and_is_never_sent_again()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = _ => new Twist.Hang(Apply: true);
        server.Hanging = () => Clock.Advance(Seconds(6));
        using var client = Make(server, o => o with { ExactlyOnce = false });
        var put = await client.PutAsync(Key, Value, cancel: Token);
        Assert.Equal(CallOutcome.Unknown, put.Outcome);
        Assert.Equal("timeout", put.Error!.Code);
        Assert.Single(server.Requests);
    }

    [Theory]
    [InlineData("PUT", 6)]
    [InlineData("GET", 2)]
    public async Task An_attempt_has_its_whole_time_and_no_more_however_long_the_one_before_it_took(string method, int seconds)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Set("k", Value);
        using var client = Make(server);
        foreach (var (took, requests) in new[] { (0.5, 1), (seconds - 0.001, 1), (seconds - 0.001, 1), (seconds, 2) })
        {
            server.Requests.Clear();
            server.Script = _ =>
            {
                Clock.Advance(Seconds(server.Requests.Count == 1 ? took : 0));
                return null;
            };
            var outcome = method == "PUT"
                ? (await client.PutAsync(Key, Value, cancel: Token)).Outcome
                : (await client.GetAsync(Key, cancel: Token)).Outcome;
            Assert.Equal((CallOutcome.Ok, requests), (outcome, server.Requests.Count));
        }
    }

    [Fact]
    public async Task A_write_whose_connection_is_refused_goes_to_the_next_endpoint()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var client = Make([Loopback.Closed, server.Address]);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Value, cancel: Token)).Outcome);
    }

    [Fact]
    public async Task Reads_are_asked_again_elsewhere_after_any_failure()
    {
        await using var bad = await NodeProxy.StartAsync(Clock);
        await using var good = await NodeProxy.StartAsync(Clock);
        good.Set("k", Value);
        bad.Hanging = () => Clock.Advance(Seconds(2));
        foreach (var twist in new Twist[]
        {
            new Twist.Break(false),
            new Twist.Hang(false),
            new Twist.Refuse(500, "internal"),
            new Twist.Refuse(504, "indeterminate"),
            new Twist.Refuse(503, "no_quorum"),
        })
        {
            bad.Script = _ => twist;
            using var client = Make([bad.Address, good.Address]);
            var get = await client.GetAsync(Key, cancel: Token);
            Assert.Equal(CallOutcome.Ok, get.Outcome);
        }
    }

    [Theory]
    [InlineData(400, "bad_request", CallOutcome.Failed)]
    [InlineData(413, "too_large", CallOutcome.Failed)]
    [InlineData(412, "version_mismatch", CallOutcome.VersionMismatch)]
    [InlineData(404, "not_found", CallOutcome.NotFound)]
    public async Task A_definite_answer_is_final(int status, string code, CallOutcome expected)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = _ => new Twist.Refuse(status, code);
        using var client = Make(server);
        var put = await client.PutAsync(Key, Value, cancel: Token);
        Assert.Equal((expected, code), (put.Outcome, put.Error!.Code));
        Assert.Single(server.Requests);
    }

    [Fact]
    public async Task A_hint_is_followed_to_the_leader()
    {
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 2, shards: 1, Clock);
        await cluster.LeadAsync(node: 1);
        cluster[0].Script = _ => new Twist.Refuse(409, "not_leader", cluster[1].Address.ToString());
        using var client = Make(cluster[0]);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Value, cancel: Token)).Outcome);
        Assert.Equal(("k", "v"), (Assert.Single(cluster[1].Applied), cluster[1].Get("k")));
    }

    [Fact]
    [Trait("Hazard", "54")]
    public async Task Two_nodes_that_point_at_each_other_end_at_the_deadline_without_a_storm()
    {
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 2, shards: 1, Clock);
        var a = cluster[0];
        var b = cluster[1];
        a.Script = _ => new Twist.Refuse(409, "not_leader", b.Address.ToString());
        b.Script = _ => new Twist.Refuse(409, "not_leader", a.Address.ToString());
        using var client = Make(a, o => o with { Timeout = TimeSpan.FromSeconds(6) });
        var put = await client.PutAsync(Key, Value, cancel: Token);
        Assert.Equal((CallOutcome.Unavailable, "not_leader"), (put.Outcome, put.Error!.Code));
        Assert.InRange(a.Requests.Count + b.Requests.Count, 2, 60);
        Assert.InRange(Clock.Elapsed, Seconds(4.5), Seconds(4.7)); // A quarter of the time is too little for another answer.
    }

    [Fact]
    public async Task Nobody_there_is_unavailable_at_the_first_attempt_after_2_s()
    {
        using var client = Make([Loopback.Closed]);
        var put = await client.PutAsync(Key, Value, cancel: Token);
        Assert.Equal((CallOutcome.Unavailable, "unreachable"), (put.Outcome, put.Error!.Code));
        Assert.InRange(Clock.Elapsed, Seconds(2.001), Seconds(2.2));
    }

    [Fact]
    public async Task Without_a_majority_the_words_of_the_node_count_and_not_that_others_are_gone()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = _ => new Twist.Refuse(503, "no_quorum", Detail: "no answer from n2, n3");
        using var client = Make([server.Address, Loopback.Closed]);
        var put = await client.PutAsync(Key, Value, cancel: Token);
        Assert.Equal((CallOutcome.Unavailable, "no answer from n2, n3"), (put.Outcome, put.Error!.Message));
        var get = await client.GetAsync(Key, cancel: Token);
        Assert.Equal((CallOutcome.Unavailable, "no answer from n2, n3"), (get.Outcome, get.Error!.Message));
    }

    [Fact]
    public async Task A_node_is_told_to_answer_before_the_client_gives_up()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var client = Make(
            server,
            o => o with { WriteAttemptTimeout = TimeSpan.FromSeconds(3), ReadAttemptTimeout = TimeSpan.FromSeconds(8) });
        _ = await client.PutAsync(Key, Value, cancel: Token);
        _ = await client.GetAsync(Key, cancel: Token);
        Assert.Equal(["2250m", "7000m"], server.Requests.Select(static seen => seen.Headers["Grpc-Timeout"].ToString()));
    }

    [Fact]
    public async Task A_wait_longer_than_the_time_left_ends_at_once()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = _ => new Twist.Refuse(429, "overloaded", RetryAfter: "3600");
        using var client = Make(server);
        var put = await client.PutAsync(Key, Value, cancel: Token);
        Assert.Equal((CallOutcome.Unavailable, "overloaded"), (put.Outcome, put.Error!.Code));
        Assert.Single(server.Requests);
    }

    [Fact]
    public async Task A_cancelled_write_under_way_is_unknown_and_a_cancelled_read_throws()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var cancel = new CancellationTokenSource();
        server.Script = _ =>
        {
            cancel.Cancel();
            return new Twist.Hang(Apply: true);
        };
        using var client = Make(server);
        var put = await client.PutAsync(Key, Value, cancel: cancel.Token);
        Assert.Equal((CallOutcome.Unknown, "interrupted"), (put.Outcome, put.Error!.Code));
        await Assert.ThrowsAnyAsync<OperationCanceledException>(async () => await client.GetAsync(Key, cancel: cancel.Token));
    }

    [Fact]
    public async Task A_connection_that_the_server_closed_while_idle_is_not_used_for_a_write()
    {
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        using var client = Make([HostPort.Parse($"{listener.LocalEndpoint}")], static o => o with { ExactlyOnce = false });

        // The first connection begins with a probe.
        foreach (var requests in new[] { 2, 1 })
        {
            var put = client.PutAsync(Key, Value, cancel: Token);
            using var peer = await listener.AcceptSocketAsync(Token);
            for (var i = 0; i < requests; i++)
            {
                _ = await peer.ReceiveAsync(new byte[4096], Token);
                _ = await peer.SendAsync("HTTP/1.1 200 OK\r\nETag: \"1.0.1.0\"\r\nContent-Length: 0\r\n\r\n"u8.ToArray(), Token);
            }

            Assert.Equal(CallOutcome.Ok, (await put).Outcome);

            // This returns when the client's system has acknowledged the end. The client trusts a connection for 50 ms.
            peer.LingerState = new LingerOption(enable: true, seconds: 60);
            peer.Close(timeout: 60);
            Clock.Advance(Seconds(0.051));
        }
    }

    [Fact]
    public async Task Direct_routing_sends_to_the_leader_and_learns_from_hints()
    {
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 3, shards: 1, Clock);
        await cluster.LeadAsync(node: 1);
        using var client = Make(cluster[0], o => o with { DirectRouting = true });
        Assert.Equal(CallOutcome.NotFound, (await client.GetAsync(Key, cancel: Token)).Outcome);
        await cluster.LeadAsync(node: 2);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Value, cancel: Token)).Outcome);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Value, cancel: Token)).Outcome);
        var refused = Assert.Single(cluster[1].Requests, static seen => seen.Method == "PUT");
        Assert.Contains("forward=false", refused.Target, StringComparison.Ordinal);
        Assert.Equal(2, cluster[2].Applied.Count);
    }

    [Fact]
    public async Task A_hint_about_one_slot_says_nothing_of_the_other_slots_of_its_shard()
    {
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 3, shards: 1, Clock);
        await cluster.LeadAsync(node: 1);
        var n2 = cluster[1];
        var n3 = cluster[2];

        // The two answer as if the slot had moved to a shard that n3 leads.
        n2.Script = request => n2.Requests.Count == 1 ? new Twist.Refuse(409, "not_leader", n3.Address.ToString()) : null;
        n3.Script = static _ => new Twist.Forward();
        using var client = Make(cluster[0], o => o with { DirectRouting = true });
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Value, cancel: Token)).Outcome);
        Assert.Equal(
            CallOutcome.Ok,
            (await client.PutAsync("another"u8.ToArray(), Value, cancel: Token)).Outcome);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Value, cancel: Token)).Outcome);
        Assert.Equal(2, n3.Applied.Count);
        Assert.Single(n2.Applied);
    }

    [Fact]
    public async Task Direct_routing_goes_on_through_other_nodes_when_the_leader_is_gone()
    {
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 2, shards: 1, Clock);
        await cluster.LeadAsync(node: 1);
        cluster.Nodes.Addresses[1] = Loopback.Closed;
        using var client = Make(cluster[0], o => o with { DirectRouting = true });
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Value, cancel: Token)).Outcome);
        Assert.Equal("v", cluster[0].Get("k"));
    }

    [Fact]
    public async Task Increments_from_many_sides_count_exactly()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var client = Make(server);
        await Parallel.ForAsync(0, 40,
            async (_, cancel) => Assert.Equal(CallOutcome.Ok, (await client.IncrementAsync(Key, 1, cancel)).Outcome));
        Assert.Equal("40", server.Get("k"));
    }

    [Theory]
    [InlineData("plain")]
    [InlineData("a/b c?d#e%2F+ä{t}")]
    [InlineData("..")]
    [InlineData("nul\0inside")]
    [InlineData("'\"<>\\^`|")]
    public async Task Any_key_arrives_as_it_is(string key)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var client = Make(server);
        Assert.Equal(
            CallOutcome.Ok,
            (await client.PutAsync(Encoding.UTF8.GetBytes(key), Value, cancel: Token)).Outcome);
        Assert.Equal("v", server.Get(key));
    }

    [Fact]
    public async Task A_time_to_live_travels_in_json_with_any_value()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var client = Make(server);
        foreach (var value in new[] { "text"u8.ToArray(), [0xff, 0x00] })
        {
            Assert.Equal(
                CallOutcome.Ok,
                (await client.PutAsync(
                    Key, value,
                    new PutOptions { TimeToLive = TimeSpan.FromSeconds(1.5) },
                    Token)).Outcome);
            Assert.Contains("\"ttlSeconds\":1.5", Encoding.UTF8.GetString(server.Requests.Last().Body), StringComparison.Ordinal);
            Assert.Equal(value, (await client.GetAsync(Key, cancel: Token)).Value.ToArray());
        }
    }
}
