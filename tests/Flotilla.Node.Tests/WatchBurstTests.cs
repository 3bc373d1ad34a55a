using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>Watches of whole nodes and routers, while bursts of large values exceed the history of events.</summary>
[Trait("Hazard", "125")]
public sealed class WatchBurstTests
{
    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Large_values_reach_their_watcher_at_a_router_and_end_no_other_watch()
    {
        var cluster = await StartWithSmallHistoryAsync(nodes: 1);
        await using var watcher = await WatchAtRouterAsync(cluster);
        await Claim.PassAsync(0.1);

        // Each of the other values is larger than the whole history.
        var large = new string('x', 300_000);
        await Task.WhenAll(Enumerable.Range(0, 10).Select(i => cluster[0].Gateway.WriteAsync($"other/{i}", large)));
        await cluster[0].Gateway.WriteAsync("watched/k", large[..20_000]);
        await Claim.WithinAsync(0.1, () => watcher.Events.Count > 0, "the event comes");
        Assert.Equal(large[..20_000], Text(Assert.Single(watcher.Events).Value));
    }

    [SimulatedTheory, Slow, InlineData(60_000, false), InlineData(300_000, false), InlineData(60_000, true), InlineData(300_000, true)]
    public async Task Bursts_larger_than_the_history_end_no_watch_however_often_its_key_changes(int otherBytes, bool isAtRouter)
    {
        var cluster = await StartWithSmallHistoryAsync(nodes: 1);
        await using var watcher = await (isAtRouter ? WatchAtRouterAsync(cluster) : WatchLog.StartAsync(cluster[0].Watches, "watched/"));
        var written = new List<string>();
        foreach (var bytes in new[] { 200, 20_000, 300_000 })
        {
            string[] values = [new('a', bytes), new('b', bytes), "last"];
            written.AddRange(values);
            await WriteAmongBurstsAsync(cluster[0].Gateway, otherBytes, values);
            await HasValuesAsync(watcher, written);
        }
    }

    [SimulatedFact(Seeds = "1..3"), Slow]
    public async Task A_watch_at_a_router_survives_a_burst_long_after_it_was_opened_and_one_before_it_knows_the_new_leader()
    {
        var cluster = await StartWithSmallHistoryAsync(nodes: 3);
        var (process, router) = await cluster.StartRouterAsync();
        await using var watcher = await WatchLog.StartAsync(WholeNode.In(process, router.Watches), "watched/");
        var leader = cluster.LeaderOf(new ShardId(1));
        var survivor = cluster[(leader + 1) % 3].Gateway;
        string[] first = [new('a', 20_000), "first"];
        await Claim.PassAsync(12);
        await WriteAmongBurstsAsync(survivor, otherBytes: 60_000, first);
        await HasValuesAsync(watcher, [.. first]);

        string[] second = [new('b', 20_000), "second"];
        process.IsFrozen = true;
        await cluster[leader].KillAsync();
        await WriteAmongBurstsAsync(survivor, otherBytes: 60_000, second);
        process.IsFrozen = false;
        await HasValuesAsync(watcher, [.. first, .. second]);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_watch_that_is_catching_up_gets_the_values_that_a_burst_has_pushed_out()
    {
        var cluster = await StartWithSmallHistoryAsync(nodes: 1);
        var (process, router) = await cluster.StartRouterAsync();
        var watches = WholeNode.In(process, router.Watches);
        var first = await WatchLog.OpenAsync(watches, "watched/");
        var cursor = first.Cursor;
        await first.DisposeAsync();

        string[] values = [new('a', 20_000), new('b', 20_000)];
        await WriteAmongBurstsAsync(cluster[0].Gateway, otherBytes: 60_000, values);
        await using var resumed = await WatchLog.StartAsync(watches, "watched/", cursor);
        await HasValuesAsync(resumed, [.. values]);
    }

    [SimulatedTheory, Slow, InlineData(10, false), InlineData(200, true)]
    public async Task A_transaction_with_more_events_than_the_history_holds_ends_no_watch(int valueBytes, bool isAtRouter)
    {
        var cluster = await StartWithSmallHistoryAsync(nodes: 1);
        await using var watcher = await (isAtRouter ? WatchAtRouterAsync(cluster) : WatchLog.StartAsync(cluster[0].Watches, "watched/"));
        await Claim.PassAsync(0.2);

        var value = new string('v', valueBytes);
        var longName = new string('k', 700);
        var keys = Enumerable.Range(0, 900).Select(i => $"other/{{slot}}{longName}{i}").Prepend("watched/{slot}");
        var transaction = Command.Atomic([.. keys.Select(key => Command.Put(Bytes(key), Bytes(value)))]);
        _ = await cluster[0].Gateway.ExecuteAsync(transaction, CallOptions.Default);
        await cluster[0].Gateway.WriteAsync("watched/k", "last");
        await HasValuesAsync(watcher, [value, "last"]);
    }

    // Sends all writes to the watched key at once, each followed by more than the history in other keys.
    private static async Task WriteAmongBurstsAsync(IGateway gateway, int otherBytes, string[] values)
    {
        // The feed is idle by now, so it pauses after the first write.
        await Claim.PassAsync(0.2);
        await gateway.WriteAsync("other/small", "1");
        var burst = Enumerable.Range(0, 6).Select(i => (Key: $"other/{i}", Value: new string('x', otherBytes))).ToList();
        var writes = values.SelectMany(value => burst.Prepend((Key: "watched/k", Value: value)));
        await Task.WhenAll(writes.Select(write => gateway.WriteAsync(write.Key, write.Value)));
    }

    private static async Task HasValuesAsync(WatchLog watcher, List<string> values)
    {
        await Claim.WithinAsync(0.2, () => watcher.Events.Count == values.Count, "the events come");

        // Concurrent writes commit in any order. WatchLog checks that the events follow the versions.
        var received = watcher.Events.Select(static change => Text(change.Value));
        Assert.Equal(values.Order(StringComparer.Ordinal), received.Order(StringComparer.Ordinal), StringComparer.Ordinal);
    }

    private static async Task<WatchLog> WatchAtRouterAsync(SimulatedCluster cluster)
    {
        var (process, router) = await cluster.StartRouterAsync();
        return await WatchLog.StartAsync(WholeNode.In(process, router.Watches), "watched/");
    }

    private static Task<SimulatedCluster> StartWithSmallHistoryAsync(int nodes) => SimulatedCluster.StartAsync(
        nodes, shards: 1, replicas: nodes, change: static o => o with { Replica = o.Replica with { EventBytes = 256 << 10 } });
}
