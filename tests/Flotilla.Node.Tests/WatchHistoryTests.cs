using System.Globalization;
using Flotilla.Node.Tests.Clusters;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>The size of the history from which watches resume (<c>--watch-history</c>).</summary>
public sealed class WatchHistoryTests
{
    private const long MiB = 1 << 20;
    private const int ValuesPerMiB = 4;

    private static readonly string Value = new('x', (int)MiB / ValuesPerMiB);

    [SimulatedFact(Seeds = "1")]
    public async Task A_large_history_lets_a_watch_resume_and_a_restart_keeps_only_its_newest_events()
    {
        var node = await StartAsync(historyBytes: 8 * MiB);
        var early = await CursorAsync(node);
        await WriteAsync(node, mebibytes: 4);
        var late = await CursorAsync(node);
        await WriteAsync(node, mebibytes: 1);
        Assert.Equal(WatchOutcome.Open, await ResumeAsync(node, early));

        await node.StopAsync();
        await node.StartAsync();
        await Claim.PassAsync(2);
        Assert.InRange(await MetricAsync(node, "flotilla_watch_history_bytes"), MiB, 2 * MiB);
        Assert.InRange(await MetricAsync(node, "flotilla_watch_history_oldest_seconds"), 2, 3);
        Assert.Equal(WatchOutcome.Compacted, await ResumeAsync(node, early));
        Assert.Equal(WatchOutcome.Open, await ResumeAsync(node, late));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_history_shrinks_when_the_node_gets_another_replica()
    {
        var node = await StartAsync(historyBytes: 6 * MiB);
        await WriteAsync(node, mebibytes: 5);
        Assert.InRange(await MetricAsync(node, "flotilla_watch_history_bytes"), 5 * MiB, 6 * MiB);

        await node.AddShardAsync(2);
        await Claim.PassAsync(1);
        Assert.InRange(await MetricAsync(node, "flotilla_watch_history_bytes"), 2 * MiB, 3.1 * MiB);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_age_is_that_of_the_oldest_event_that_is_still_kept()
    {
        var node = await StartAsync(historyBytes: MiB);
        await Claim.PassAsync(5);
        await node.Gateway.WriteAsync("first", "v");
        await Claim.PassAsync(20);
        Assert.InRange(await MetricAsync(node, "flotilla_watch_history_oldest_seconds"), 20, 21);

        await WriteAsync(node, mebibytes: 2);
        Assert.InRange(await MetricAsync(node, "flotilla_watch_history_oldest_seconds"), 1, 2);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_history_that_does_not_fit_the_memory_is_refused_at_the_start()
    {
        var node = SimulatedCluster.Make(1, replicas: 1, change: static o => o with { WatchHistoryBytes = 21 * MiB })[0];
        node.Host.HeapBytes = 160 * MiB;
        var failure = await Assert.ThrowsAsync<NodeFailedException>(node.StartAsync);
        Assert.Contains("at most 20MiB. Lower --watch-history, or raise --memory", failure.Message, StringComparison.Ordinal);
    }

    private static async Task<WholeNode> StartAsync(long historyBytes)
    {
        var cluster = await SimulatedCluster.StartAsync(
            1, shards: 1, replicas: 1,
            change: o => o with { WatchHistoryBytes = historyBytes, Replica = o.Replica with { EventBytes = long.MaxValue } });
        return cluster[0];
    }

    private static async Task WriteAsync(WholeNode node, int mebibytes)
    {
        for (var i = 0; i < mebibytes * ValuesPerMiB; i++)
        {
            await node.Gateway.WriteAsync("k", Value);
        }

        await Claim.PassAsync(1); // Lets the replica publish its status.
    }

    private static async Task<string> CursorAsync(WholeNode node)
    {
        await using var stream = await WatchLog.OpenAsync(node.Watches);
        return stream.Cursor;
    }

    private static async Task<WatchOutcome> ResumeAsync(WholeNode node, string cursor)
    {
        var opening = await node.Watches.OpenAsync(new WatchRequest(default, cursor), CancellationToken.None);
        await using var stream = opening.Stream;
        return opening.Outcome;
    }

    // The value for shard 1.
    private static async Task<double> MetricAsync(WholeNode node, string name)
    {
        var (_, page) = await node.HttpGetAsync("/metrics");
        var line = page.Split('\n').Single(line => line.StartsWith(name + "{shard=\"1\"}", StringComparison.Ordinal));
        return double.Parse(line.Split(' ')[1], CultureInfo.InvariantCulture);
    }
}
