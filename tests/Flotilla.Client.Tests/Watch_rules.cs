using Flotilla.Contracts;

namespace Flotilla.Client.Tests;

/// <summary>When a watch continues at another endpoint, and when it ends.</summary>
public sealed class Watch_rules : ClientTest
{
    private static readonly CallError Broken = new("broken_connection", "it broke", 0);
    private static readonly CallError Refused = new("no_quorum", "no leader", 503);

    private static readonly FlotillaClientOptions Three = new()
    {
        Endpoints = [new HostPort("a", 1), new HostPort("b", 1), new HostPort("c", 1)],
        Timeout = TimeSpan.FromSeconds(10),
    };

    [Fact]
    public void The_time_for_finding_another_endpoint_counts_from_the_loss_and_not_from_the_last_event()
    {
        var retryPolicy = new WatchRetryPolicy(Three);
        retryPolicy.Heard(Seconds(100), isLed: true);
        Assert.Null(retryPolicy.Lost(Seconds(115), Broken));
        Assert.Null(retryPolicy.Lost(Seconds(121), Refused));
        Assert.Null(retryPolicy.Lost(Seconds(124.9), Refused));
        Assert.Equal(CallOutcome.Unavailable, retryPolicy.Lost(Seconds(125.1), Refused)!.Outcome);
    }

    [Fact]
    public void Every_endpoint_is_tried_however_long_the_others_were_silent()
    {
        var retryPolicy = new WatchRetryPolicy(Three);
        Assert.Null(retryPolicy.Lost(Seconds(6), Broken));
        Assert.Null(retryPolicy.Lost(Seconds(12), Broken));
        Assert.Equal(CallOutcome.Unavailable, retryPolicy.Lost(Seconds(18), Broken)!.Outcome);
    }

    [Fact]
    public void A_refusal_that_other_endpoints_would_repeat_ends_the_watch()
    {
        Assert.Equal(CallOutcome.Failed, new WatchRetryPolicy(Three).Lost(Seconds(0), new CallError("compacted", "", 410))!.Outcome);
        var (retryPolicy, untrusted) = (new WatchRetryPolicy(Three), new CallError("tls_failed", "", 0));
        Assert.Null(retryPolicy.Lost(Seconds(0), untrusted));
        Assert.Null(retryPolicy.Lost(Seconds(0), untrusted));
        Assert.Equal(CallOutcome.Failed, retryPolicy.Lost(Seconds(0), untrusted)!.Outcome);
    }

    [Fact]
    public void A_node_that_is_partitioned_from_the_leaders_is_left_if_another_one_serves()
    {
        var retryPolicy = new WatchRetryPolicy(Three);
        retryPolicy.Heard(Seconds(0), isLed: false);
        retryPolicy.Heard(Seconds(5), isLed: true); // An election was under way.
        retryPolicy.Heard(Seconds(10), isLed: false);
        retryPolicy.Heard(Seconds(24), isLed: null); // Other shards have news.
        Assert.False(retryPolicy.TriesAnother(Seconds(24)));
        Assert.True(retryPolicy.TriesAnother(Seconds(25)));
        Assert.False(retryPolicy.TriesAnother(Seconds(26)));
        Assert.True(retryPolicy.TriesAnother(Seconds(40)));

        var alone = new WatchRetryPolicy(Three with { Endpoints = [new HostPort("a", 1)] });
        alone.Heard(Seconds(0), isLed: false);
        Assert.False(alone.TriesAnother(Seconds(100)));
    }

    [Fact]
    public async Task A_watch_whose_connection_is_silent_for_15_s_goes_on_at_another_node_after_its_last_whole_event()
    {
        await using var silent = await NodeProxy.StartAsync(Clock);
        await using var other = await NodeProxy.StartAsync(Clock);
        silent.Script = static _ => new Twist.Hang(Apply: false, Event("c1") + Event("c2")[..^1]);
        other.Script = static _ => new Twist.Hang(Apply: false, Event("c2"));
        using var client = Make([silent.Address, other.Address]);
        using var watch = FlotillaWatch.Key(client.Options, Key);
        await using var changes = watch.ReadAsync(Token).GetAsyncEnumerator(Token);
        Assert.Equal((true, "c1"), (await changes.MoveNextAsync(), changes.Current.Cursor));
        var next = changes.MoveNextAsync();
        await Clock.PassAsync(Seconds(15));
        Assert.Equal((true, "c2"), (await next, changes.Current.Cursor));
        Assert.EndsWith("&from=c1", Assert.Single(other.Requests).Target, StringComparison.Ordinal);

        static string Event(string id) => $"id: {id}\nevent: put\ndata: {{\"key\":\"k\",\"value\":\"v\",\"version\":\"1.0.1.0\"}}\n\n";
    }
}
