using System.Text;
using Flotilla.Contracts;

namespace Flotilla.Client.Tests;

/// <summary>When a watch continues at another endpoint, and when it ends.</summary>
public sealed class Watch_rules
{
    private static readonly CallError Broken = new("broken_connection", "it broke", 0);
    private static readonly CallError Refused = new("no_quorum", "no leader", 503);

    private static readonly FlotillaClientOptions Three = new()
    {
        Endpoints = [new HostPort("a", 1), new HostPort("b", 1), new HostPort("c", 1)],
        Timeout = TimeSpan.FromSeconds(10),
    };

    private static readonly TimeSpan BetweenLooks = TimeSpan.FromMilliseconds(10);

    [Fact]
    public void The_time_for_finding_another_endpoint_counts_from_the_loss_and_not_from_the_last_event()
    {
        var course = new WatchCourse(Three);
        course.Heard(At(100), isLed: true);
        Assert.Null(course.Lost(At(115), Broken));
        Assert.Null(course.Lost(At(121), Refused));
        Assert.Null(course.Lost(At(124.9), Refused));
        Assert.Equal(CallOutcome.Unavailable, course.Lost(At(125.1), Refused)!.Outcome);
    }

    [Fact]
    public void Every_endpoint_is_tried_however_long_the_others_were_silent()
    {
        var course = new WatchCourse(Three);
        Assert.Null(course.Lost(At(6), Broken));
        Assert.Null(course.Lost(At(12), Broken));
        Assert.Equal(CallOutcome.Unavailable, course.Lost(At(18), Broken)!.Outcome);
    }

    [Fact]
    public void A_refusal_that_other_endpoints_would_repeat_ends_the_watch()
    {
        Assert.Equal(CallOutcome.Failed, new WatchCourse(Three).Lost(At(0), new CallError("compacted", "", 410))!.Outcome);
        var (course, untrusted) = (new WatchCourse(Three), new CallError("tls_failed", "", 0));
        Assert.Null(course.Lost(At(0), untrusted));
        Assert.Null(course.Lost(At(0), untrusted));
        Assert.Equal(CallOutcome.Failed, course.Lost(At(0), untrusted)!.Outcome);
    }

    [Fact]
    public void A_node_that_is_cut_off_from_the_leaders_is_left_if_another_one_serves()
    {
        var course = new WatchCourse(Three);
        course.Heard(At(0), isLed: false);
        course.Heard(At(5), isLed: true); // An election was under way.
        course.Heard(At(10), isLed: false);
        course.Heard(At(24), isLed: null); // Other shards have news.
        Assert.False(course.TriesAnother(At(24)));
        Assert.True(course.TriesAnother(At(25)));
        Assert.False(course.TriesAnother(At(26)));
        Assert.True(course.TriesAnother(At(40)));

        var alone = new WatchCourse(Three with { Endpoints = [new HostPort("a", 1)] });
        alone.Heard(At(0), isLed: false);
        Assert.False(alone.TriesAnother(At(100)));
    }

    [Fact]
    public async Task A_watch_whose_connection_falls_silent_goes_on_at_another_node_and_misses_and_repeats_nothing()
    {
        await using var cluster = await RealCluster.StartAsync(nodes: 2, shards: 1);
        using var balancer = new Balancer(cluster.Nodes[0].Http);
        using var client = new FlotillaClient(new FlotillaClientOptions { Endpoints = [cluster.Nodes[1].Http] });
        var options = client.Options with
        {
            Endpoints = [balancer.Address, cluster.Nodes[1].Http],
            Timeout = TimeSpan.FromMinutes(1),
            WriteAttemptTimeout = TimeSpan.FromSeconds(1),
            WatchSilence = TimeSpan.FromSeconds(1), // Shorter than the pause between heartbeats, so that it moves again and again.
        };
        var token = TestContext.Current.CancellationToken;
        using var watch = FlotillaWatch.Prefix(options, "w/"u8);
        await using var changes = watch.ReadAsync(token).GetAsyncEnumerator(token);
        var next = changes.MoveNextAsync().AsTask();
        while (watch.Cursor is null)
        {
            await Task.Delay(BetweenLooks, token);
        }

        for (var i = 0; i < 5; i++)
        {
            var key = $"w/{i}";
            Assert.Equal(CallOutcome.Ok, (await client.PutAsync(Encoding.UTF8.GetBytes(key), "v"u8.ToArray(), cancel: token)).Outcome);
            Assert.True(await next);
            Assert.Equal(key, changes.Current.Record.Key);
            next = changes.MoveNextAsync().AsTask();
            balancer.Stop();
        }

        await client.PutAsync("w/end"u8.ToArray(), "v"u8.ToArray(), cancel: token);
        Assert.True(await next);
    }

    private static TimeSpan At(double seconds) => TimeSpan.FromSeconds(seconds);
}
