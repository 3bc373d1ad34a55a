using System.Net;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using static Flotilla.Simulation.WholeNodes.GatewayText;
using Version = Flotilla.Data.Version;

namespace Flotilla.Node.Tests;

/// <summary>Whole nodes with many watches.</summary>
public sealed class ManyWatchesTests
{
    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_thousand_watchers_get_a_thousand_writes_once_and_in_order_across_a_killed_leader_and_a_move()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        var leader = cluster.LeaderOf(new ShardId(1));
        var watching = cluster[(leader + 1) % 3];
        await using var stalled = await WatchLog.OpenAsync(watching.Watches, "config/");
        var watchers = await Task.WhenAll(Enumerable.Range(0, 1000).Select(_ => WatchLog.StartAsync(watching.Watches, "config/")));

        var written = new List<Version>();
        await WriteAsync(300);
        await cluster[leader].KillAsync();
        await WriteAsync(200);
        await cluster[leader].StartAsync();
        await Claim.WithinAsync(1, cluster.HasLeaders, "it is back");
        await watching.AddShardAsync(4);
        var moving = cluster.HaveSharesAsync(SlotShares.Growing, 1, 2, 3, 4);
        await WriteAsync(300);
        await moving;
        await WriteAsync(200);
        Assert.Contains(written, static version => version.SlotEpoch == 2);

        // WatchLog checks the order of each key's events. The watcher that has read nothing so far has delayed no other.
        await Claim.PassAsync(0.1);
        written.Sort();
        foreach (var watcher in watchers)
        {
            Assert.True(written.SequenceEqual(watcher.Events.Select(static change => change.Version).Order()));
            await watcher.DisposeAsync();
        }

        async Task WriteAsync(int count)
        {
            for (var i = 0; i < count; i++)
            {
                var put = await watching.Gateway.PutAsync($"config/{written.Count % 40}", $"{written.Count}");
                Assert.Equal(Shards.Requests.ResultCode.Ok, put.Result.Code);
                written.Add(put.Result.Version);
            }
        }
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Large_values_reach_their_watcher_at_a_router_and_end_no_other_watch()
    {
        var cluster = await StartWithSmallHistoryAsync();
        var (process, router) = await cluster.StartRouterAsync();
        await using var watcher = await WatchLog.StartAsync(WholeNode.In(process, router.Watches), "watched/");
        await Claim.PassAsync(0.1);

        // Each of the other values is larger than the whole history.
        var large = new string('x', 300_000);
        await Task.WhenAll(Enumerable.Range(0, 10).Select(i => cluster[0].Gateway.WriteAsync($"other/{i}", large)));
        await cluster[0].Gateway.WriteAsync("watched/k", large[..20_000]);
        await Claim.WithinAsync(0.1, () => watcher.Events.Count > 0, "the event comes");
        Assert.Equal(large[..20_000], Text(Assert.Single(watcher.Events).Value));
    }

    [SimulatedTheory, Slow, InlineData(60_000), InlineData(300_000)]
    public async Task Bursts_larger_than_the_history_end_no_watch_at_a_node_however_often_its_key_changes(int otherBytes)
    {
        var cluster = await StartWithSmallHistoryAsync();
        await using var watcher = await WatchLog.StartAsync(cluster[0].Watches, "watched/");
        var written = new List<string>();
        foreach (var bytes in new[] { 200, 20_000, 300_000 })
        {
            string[] values = [new('a', bytes), new('b', bytes), "last"];
            written.AddRange(values);
            await WriteAmongBurstsAsync(cluster[0].Gateway, otherBytes, values.Select(static value => ("watched/k", value)));
            await HasValuesAsync(watcher, written);
        }
    }

    [SimulatedTheory, Slow, InlineData(200), InlineData(20_000), InlineData(300_000)]
    public async Task A_router_reads_values_from_their_records_if_a_burst_has_pushed_them_out_of_the_history(int bytes)
    {
        var cluster = await StartWithSmallHistoryAsync();
        var (process, router) = await cluster.StartRouterAsync();
        await using var watcher = await WatchLog.StartAsync(WholeNode.In(process, router.Watches), "watched/");
        var writes = Enumerable.Range(0, 20).Select(i => (Key: $"watched/{i}", Value: new string((char)('a' + i), bytes))).ToList();
        await WriteAmongBurstsAsync(cluster[0].Gateway, otherBytes: 60_000, writes);
        await HasValuesAsync(watcher, writes.ConvertAll(static write => write.Value));
    }

    [SimulatedFact, Slow]
    public async Task A_router_never_gives_an_event_the_value_of_a_later_write()
    {
        var cluster = await StartWithSmallHistoryAsync();
        var (process, router) = await cluster.StartRouterAsync();
        await using var stream = await WatchLog.OpenAsync(WholeNode.In(process, router.Watches), "watched/");
        (string, string)[] writes = [("watched/k", new string('a', 20_000)), ("watched/k", "last")];
        await WriteAmongBurstsAsync(cluster[0].Gateway, otherBytes: 60_000, writes);
        await Claim.PassAsync(0.1);
        Assert.NotEqual("last", stream.TryTake() is { } first ? Text(first.Value) : "", StringComparer.Ordinal);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Watches_borrow_unused_file_descriptors_and_leave_room_for_requests()
    {
        // Clients may use 648 of these descriptors. Without watches, HTTP gets at most 432 of them.
        var cluster = SimulatedCluster.Make(1, shards: 1, replicas: 1, change: o => o with { MaxWatches = 1000 });
        cluster[0].Host.MaxOpenFiles = 1024;
        await cluster.StartAllAsync();
        using var http = cluster.HttpTo(0);
        var watches = new List<HttpResponseMessage>();
        do
        {
            watches.Add(await http.GetAsync("/watch", HttpCompletionOption.ResponseHeadersRead));
        }
        while (watches[^1].IsSuccessStatusCode);

        Assert.InRange(watches.Count, 640, 649);
        Assert.Equal(HttpStatusCode.TooManyRequests, watches[^1].StatusCode);
        Assert.Contains("ulimit -n", await watches[^1].Content.ReadAsStringAsync(), StringComparison.Ordinal);
        using var otherClient = cluster.HttpTo(0);
        using var get = await otherClient.GetAsync("/kv/missing");
        Assert.Equal(HttpStatusCode.NotFound, get.StatusCode);
        watches.ForEach(static watch => watch.Dispose());
    }

    [Theory]
    [InlineData(1536, 20_000, 12_288)]
    [InlineData(1536, 4096, 2460)]
    [InlineData(16, 20_000, 256)]
    [InlineData(100_000, 1_000_000, 100_000)]
    public void The_limit_on_watches_follows_the_memory_and_the_open_files(long heapMiB, long openFiles, int watches) =>
        Assert.Equal(watches, WatchLimits.For(heapMiB << 20, openFiles).MaxWatches);

    // Sends all writes at once, each followed by more than the history in other keys.
    private static async Task WriteAmongBurstsAsync(IGateway gateway, int otherBytes, IEnumerable<(string Key, string Value)> watched)
    {
        // The feed is idle by now, so it pauses after the first write.
        await Claim.PassAsync(0.2);
        await gateway.WriteAsync("other/small", "1");
        var burst = Enumerable.Range(0, 6).Select(i => (Key: $"other/{i}", Value: new string('x', otherBytes))).ToList();
        await Task.WhenAll(watched.SelectMany(burst.Prepend).Select(write => gateway.WriteAsync(write.Key, write.Value)));
    }

    private static async Task HasValuesAsync(WatchLog watcher, List<string> values)
    {
        await Claim.WithinAsync(0.2, () => watcher.Events.Count == values.Count, "the events come");

        // Concurrent writes commit in any order. WatchLog checks that the events follow the versions.
        var received = watcher.Events.Select(static change => Text(change.Value));
        Assert.Equal(values.Order(StringComparer.Ordinal), received.Order(StringComparer.Ordinal), StringComparer.Ordinal);
    }

    private static Task<SimulatedCluster> StartWithSmallHistoryAsync() => SimulatedCluster.StartAsync(
        1, shards: 1, replicas: 1, change: static o => o with { Replica = o.Replica with { EventBytes = 256 << 10 } });
}
