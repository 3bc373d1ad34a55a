using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;

namespace Flotilla.Client.Tests;

/// <summary>Idle connections that lead nowhere, and endpoints that do not answer.</summary>
public sealed class Dead_connections : ClientTest
{
    private const int Many = 20;

    [Fact]
    public void The_connection_that_answered_last_is_used_first_and_must_answer_again_after_a_second()
    {
        var idle = new IdleConnections<string>(most: 2);
        Assert.True(idle.TryAdd("old", answeredAt: 0));
        Assert.True(idle.TryAdd("new", answeredAt: 500));
        Assert.False(idle.TryAdd("one too many", answeredAt: 600));
        Assert.Equal(("new", false), Take(idle, now: 1_500));
        Assert.Equal(("old", true), Take(idle, now: 1_500));
        Assert.Equal((null, false), Take(idle, now: 1_500));
    }

    [Fact]
    public void Only_connections_that_have_answered_since_a_request_without_an_answer_are_kept()
    {
        var idle = new IdleConnections<string>(most: 9);
        Assert.All(["a", "b", "c"], (name, i) => Assert.True(idle.TryAdd(name, answeredAt: i * 100)));
        Assert.Equal(["a", "b"], idle.TakeSilentSince(200));
        Assert.Equal(1, idle.Count);
        Assert.Empty(idle.TakeSilentSince(200));
        Assert.Equal(["c"], idle.TakeSilentSince(201));
    }

    [Fact]
    public void An_endpoint_that_failed_is_preferred_again_only_after_it_has_answered_a_probe()
    {
        var health = new EndpointHealth();
        Assert.False(health.IsSuspect(now: 0));
        health.Failed(probeAt: 500);
        Assert.False(health.BeginsProbe(now: 499));
        Assert.True(health.BeginsProbe(now: 500));
        Assert.False(health.BeginsProbe(now: 501)); // One probe at a time.
        health.Failed(probeAt: 1_500);
        health.Probed();
        Assert.True(health.IsSuspect(now: 100_000));
        Assert.True(health.BeginsProbe(now: 100_000));
        health.Answered();
        health.Probed();
        Assert.False(health.IsSuspect(now: 100_000));

        health.Avoid(until: 200_000);
        Assert.True(health.IsSuspect(now: 199_999));
        Assert.False(health.BeginsProbe(now: 200_000));
        Assert.False(health.IsSuspect(now: 200_000));
    }

    [Theory]
    [InlineData(10, 6, 2)]
    [InlineData(5, 3, 2)]
    [InlineData(1, 0.6, 0.6)]
    public void There_is_time_for_a_second_attempt(double timeout, double write, double read)
    {
        var options = new FlotillaClientOptions { Endpoints = [], Timeout = TimeSpan.FromSeconds(timeout) };
        Assert.Equal((write, read), (options.WriteAttemptTimeout.TotalSeconds, options.ReadAttemptTimeout.TotalSeconds));
        Assert.Equal(6, (options with { ExactlyOnce = false }).WriteAttemptTimeout.TotalSeconds);
        Assert.Equal(9, (options with { WriteAttemptTimeout = TimeSpan.FromSeconds(9) }).WriteAttemptTimeout.TotalSeconds);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task When_a_load_balancer_forgets_all_idle_connections_the_next_write_uses_a_new_one_and_happens_once(bool autoBatch)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var balancer = new Balancer(server.Address);
        using var client = Make([balancer.Address], o => o with { AutoBatch = autoBatch });
        var (begun, all) = (0, new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
        server.Script = _ =>
        {
            if (Interlocked.Increment(ref begun) == Many)
            {
                all.SetResult();
            }

            return new Twist.Wait(all.Task);
        };
        await Task.WhenAll(Enumerable.Range(0, Many).Select(_ => client.GetAsync(Key, stale: true, Token).AsTask()));
        balancer.Forget();
        Clock.Advance(Seconds(0.001));
        var counting = client.IncrementAsync(Key, 1, Token);
        Clock.Advance(Seconds(6));
        var counted = await counting;
        Assert.Equal((CallOutcome.Ok, 1L), (counted.Outcome, counted.Value));
        Assert.Single(server.Applied);
    }

    [Fact]
    public async Task A_process_that_accepts_connections_and_does_not_answer_costs_one_second_once()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var stopped = new TcpListener(IPAddress.Loopback, 0);
        stopped.Start();

        // A write without a key that was sent to the stopped process would be in doubt.
        using var client = Make([HostPort.Parse($"{stopped.LocalEndpoint}"), server.Address], static o => o with { ExactlyOnce = false });
        var first = client.PutAsync(Key, Key, cancel: Token);
        using var requested = await stopped.AcceptSocketAsync(Token);
        Assert.NotEqual(0, await requested.ReceiveAsync(new byte[1], Token));
        Assert.Equal([Seconds(1)], Clock.Timers);
        Clock.Advance(Seconds(1));
        Assert.Equal(CallOutcome.Ok, (await first).Outcome);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Key, Key, cancel: Token)).Outcome);
        Assert.Equal((2, Seconds(1)), (server.Applied.Count, Clock.Elapsed));
    }

    [Fact]
    public async Task A_connection_is_closed_after_a_minute_without_a_request_and_leaves_no_timer()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        using var client = Make(server);
        await client.GetAsync(Key, cancel: Token);
        Clock.Advance(Seconds(60));
        Assert.Equal([Seconds(10)], Clock.Timers);
        Clock.Advance(Seconds(10));
        Assert.Empty(Clock.Timers);
    }

    private static (string? Connection, bool MustAnswer) Take(IdleConnections<string> idle, long now) =>
        idle.TryTake(now, out var connection, out var mustAnswer) ? (connection, mustAnswer) : (null, false);
}
