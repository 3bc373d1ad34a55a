using System.Text.Json;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Runs <c>flotilla watch</c> against nodes.</summary>
public sealed class Watching
{
    [Fact, Slow]
    public async Task Changes_are_printed_and_a_cursor_goes_on_at_another_node_when_one_stops()
    {
        await using var cluster = await ProxiedCluster.StartAsync(3, shards: 2);
        var put = await Terminal.RunAsync(["put", "other", "x"], cluster.Env);
        Assert.Equal(0, put.Exit);
        var begun = cluster[0].NextWatchAsync();
        var first = Terminal.RunAsync(["watch", "--prefix", "a/", "--count", "3", "--output", "json"], cluster.Env);
        await begun;
        cluster[1].Set(["a/1", "a/2", "a/3"], "v"u8.ToArray());
        var result = await first;
        Assert.Equal(0, result.Exit);
        var lines = result.Out.Split('\n', StringSplitOptions.RemoveEmptyEntries)
            .Select(line => JsonElement.Parse(line))
            .ToArray();
        Assert.Equal(3, lines.Length);
        Assert.All(lines, line => Assert.Equal("put", line.GetProperty("event").GetString()));
        var cursor = lines[^1].GetProperty("cursor").GetString()!;
        Assert.Contains($"--from {cursor}", result.Err, StringComparison.Ordinal);

        // Continues from the cursor, while the node that serves the watch stops.
        begun = cluster[0].NextWatchAsync();
        var gone = Terminal.RunAsync(["watch", "a/last", "--from", cursor, "--count", "2"], cluster.Env);
        await begun;
        await Terminal.RunAsync(["put", "a/last", "1"], cluster.Env);
        await cluster.Nodes.RunAsync(static nodes => nodes[0].StopAsync());
        await Terminal.RunAsync(["del", "a/last"], cluster.Env);
        var reported = (await gone).Out.Split('\n');
        Assert.StartsWith("put\ta/last\t1\t", reported[0], StringComparison.Ordinal);
        Assert.StartsWith("delete\ta/last\t\t", reported[1], StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_cursor_that_can_not_be_used_says_what_to_do()
    {
        await using var cluster = await ProxiedCluster.StartAsync(1, shards: 1);
        var bad = await Terminal.RunAsync(["watch", "--from", "nonsense"], cluster.Env);
        Assert.Equal(1, bad.Exit);
        Assert.Contains("bad_request", bad.Err, StringComparison.Ordinal);
        var both = await Terminal.RunAsync(["watch", "k", "--prefix", "p"], cluster.Env);
        Assert.Equal(2, both.Exit);
    }

    [Fact]
    public async Task Too_old_a_cursor_is_a_failure_with_clear_words()
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = _ => new Twist.Refuse(410, "compacted");
        var result = await Terminal.RunAsync("watch", "--endpoint", server.Url, "--from", "AAAA");
        Assert.Equal(1, result.Exit);
        Assert.Contains("too old (compacted)", result.Err, StringComparison.Ordinal);
        Assert.Contains("flotilla scan", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task While_a_shard_has_no_events_it_fails_at_once()
    {
        await using var server = await NodeProxy.StartAsync();
        server.SwitchTo(ShardMode.Quorum);
        var result = await Terminal.RunAsync("watch", "--endpoint", server.Url);
        Assert.Equal(1, result.Exit);
        Assert.Contains("unsupported_in_mode", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Whoever_does_not_answer_in_time_is_named()
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = _ => new Twist.Hang(Apply: false);
        var clock = new ManualClock(Pauses.Skipped);
        server.Hanging = () => clock.Advance(TimeSpan.FromSeconds(6));
        var result = await Terminal.RunAsync(["watch", "--endpoint", server.Url], new Env().With(clock));
        Assert.Equal((5, 2), (result.Exit, server.Requests.Count));
        Assert.Contains($"{server.Address} did not answer in time. (timeout)", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Nobody_there_is_unavailable()
    {
        var result = await Terminal.RunAsync("watch", "--endpoint", $"{Loopback.Closed}");
        Assert.Equal(5, result.Exit);
    }

    [Theory]
    [InlineData(null)]
    [InlineData("id: c1\nevent: heartbeat\ndata: {}\n\n")]
    public async Task Ctrl_C_ends_it_well_before_and_after_its_beginning(string? beginning)
    {
        await using var server = await NodeProxy.StartAsync();
        using var stop = new CancellationTokenSource();
        server.Script = _ => new Twist.Hang(Apply: false, beginning);
        var clock = new ManualClock();
        var watching = Terminal.RunUntilAsync(["watch", "--endpoint", server.Url], new Env().With(clock), null, stop.Token);
        await clock.TimerAsync(TimeSpan.FromSeconds(beginning is null ? 6 : 15));
        await stop.CancelAsync();
        Assert.Equal(0, (await watching).Exit);
    }
}
