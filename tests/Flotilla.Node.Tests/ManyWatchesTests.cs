using System.Net;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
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
    [InlineData(160, 20_000, 1024)]
    [InlineData(16, 20_000, 256)]
    [InlineData(100_000, 1_000_000, 100_000)]
    public void The_limit_on_watches_follows_the_memory_and_the_open_files(long heapMiB, long openFiles, int watches) =>
        Assert.Equal(watches, new Replicas.Memory.MemoryBudget(heapMiB << 20).Watches(openFiles).MaxWatches);
}
