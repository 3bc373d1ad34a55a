using Flotilla.Contracts.Http;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using static Flotilla.Simulation.WholeNodes.GatewayText;
using Version = Flotilla.Data.Version;

namespace Flotilla.Node.Tests;

/// <summary>Watches on whole nodes.</summary>
public sealed class WatchTests
{
    [SimulatedFact, Slow]
    public async Task What_happens_after_the_beginning_comes_and_nothing_from_before()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await cluster[0].Gateway.WriteAsync("a/0", "before");
        await using var log = await WatchLog.StartAsync(cluster[1].Watches, "a/");
        var put = (await cluster[0].Gateway.PutAsync("a/1", "x")).Result;
        await cluster[2].Gateway.PutAsync("b", "not wanted");
        var deleted = (await cluster[2].Gateway.ExecuteAsync(Command.Delete(Bytes("a/1")), CallOptions.Default)).Result;
        Assert.Equal((ResultCode.Ok, ResultCode.Ok), (put.Code, deleted.Code));
        await cluster[0].Gateway.ExecuteAsync(Command.Put(Bytes("a/2"), Bytes("y"), ttlMs: 20), CallOptions.Default);
        await Claim.WithinAsync(0.1, () => log.Events.Count == 4, "put, delete, put, expire");
        var reported = log.Events.OrderBy(e => Text(e.Key), StringComparer.Ordinal).Select(e => $"{e.Kind} {Text(e.Key)}={Text(e.Value)}");
        Assert.Equal("Put a/1=x, Delete a/1=, Put a/2=y, Expire a/2=", string.Join(", ", reported));
        Assert.All(log.Events.Where(e => e.Key.Span.SequenceEqual("a/1"u8)), e => Assert.Equal(put.Version, e.Version));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Every_acknowledged_write_comes_once_and_in_order_while_leaders_are_killed()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        var (process, router) = await cluster.StartRouterAsync();
        await using var atRouter = await WatchLog.StartAsync(WholeNode.In(process, router.Watches));
        await using var atNode = await WatchLog.StartAsync(cluster[0].Watches);
        await using var writers = new Writers(WholeNode.In(process, router.Gateway));
        for (var shard = 1; shard <= 3; shard++)
        {
            var dead = cluster.LeaderOf(new ShardId(shard));
            await atNode.ContinueAtAsync(cluster[(dead + 1) % 3].Watches);
            await writers.MoreAsync(50);
            await cluster[dead].KillAsync();
            await writers.MoreAsync(50, stall: 1);
            await cluster[dead].StartAsync();
            await Claim.WithinAsync(0.1, cluster.HasLeaders, "it is back");
        }

        await writers.StopAsync();
        await Task.WhenAll(atNode.HasAllAsync(writers), atRouter.HasAllAsync(writers));
    }

    [SimulatedFact]
    public async Task A_register_mode_ends_a_watch_and_its_cursor_goes_on_behind_it()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await using var stream = await WatchLog.OpenAsync(cluster[1].Watches);
        await cluster[0].Gateway.WriteAsync("before", "1");
        await SwitchAsync(cluster, ShardMode.Quorum);
        var reported = new List<string>();
        await EndsAsync(stream, reported, WatchEnd.Mode);
        Assert.Equal("before", Assert.Single(reported));
        Assert.Equal(WatchOutcome.UnsupportedInMode, (await OpenAsync(cluster, stream.Cursor)).Outcome);

        // Of the writes during the register epoch, a watch delivers only the final value of each key.
        foreach (var value in (string[])["1", "2", "3"])
        {
            await cluster[2].Gateway.WriteAsync("within", value);
        }

        await SwitchAsync(cluster, ShardMode.Raft);
        await using var log = await WatchLog.StartAsync(cluster[2].Watches, from: stream.Cursor);
        await cluster[0].Gateway.WriteAsync("within", "4");

        // This linearizable read tells a follower of the commit, so the test does not depend on when the next heartbeat is due.
        _ = await cluster[2].Watches.FindEndAsync(CancellationToken.None);
        await Claim.WithinAsync(0.03, () => log.Events.Any(e => Text(e.Value) == "4"), "what is written afterwards comes");
        Assert.Equal(
            "within=3 within=4",
            string.Join(' ', log.Events.Select(e => $"{Text(e.Key)}={Text(e.Value)}")));
    }

    private static async Task SwitchAsync(SimulatedCluster cluster, ShardMode mode)
    {
        var switched = await cluster[0].Changes.SetModeAsync(mode, shards: null, force: false, TimeSpan.FromSeconds(2));
        Assert.Equal((ChangeCode.Done, (string?)null), (switched.Code, switched.Detail));
    }

    [SimulatedFact]
    public async Task A_cursor_goes_on_at_any_node_without_a_gap_and_without_a_repetition()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await using var log = await WatchLog.StartAsync(cluster[0].Watches);
        var expected = new List<(string, Version)>();
        for (var round = 1; round <= 6; round++)
        {
            // The watch ends while writes are under way. The next one gets the remaining events.
            var writing = WriteAsync(cluster[(round + 1) % 3].Gateway);
            await Claim.PassAsync(0.02);
            await log.StopAsync();
            await writing;
            await log.ContinueAtAsync(cluster[round % 3].Watches);
        }

        await Claim.WithinAsync(0.06, () => log.Events.Count >= expected.Count, "the rest comes");
        Assert.Equal(expected.Order(), log.Events.Select(e => (Text(e.Key), e.Version)).Order());

        async Task WriteAsync(IGateway gateway)
        {
            for (var i = 0; i < 30; i++)
            {
                expected.Add(($"k{i}", (await gateway.PutAsync($"k{i}", "v")).Result.Version));
            }
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_cursor_that_is_too_old_is_refused_and_so_is_one_of_elsewhere()
    {
        var cluster = await SimulatedCluster.StartAsync(
            1, shards: 1, replicas: 1, change: o => o with { Replica = o.Replica with { EventBytes = 16 << 10 } });
        await using var log = await WatchLog.StartAsync(cluster[0].Watches);
        var old = await log.StopAsync();
        for (var i = 0; i < 20; i++)
        {
            await cluster[0].Gateway.WriteAsync($"k{i}", new string('x', 2000));
        }

        await Claim.PassAsync(10); // The node keeps the values of a burst for up to this long.
        var refused = await OpenAsync(cluster, old);
        Assert.Equal(WatchOutcome.Compacted, refused.Outcome);
        Assert.Contains("watch without", refused.Detail, StringComparison.Ordinal);
        Assert.True(WatchCursor.TryDecode(old, out var id, out var positions, out _));
        Assert.Equal(WatchOutcome.BadCursor, (await OpenAsync(cluster, "nonsense")).Outcome);
        Assert.Equal(WatchOutcome.Compacted, (await OpenAsync(cluster, WatchCursor.Encode(id + 1, positions))).Outcome);
        Assert.Equal(
            WatchOutcome.Compacted,
            (await OpenAsync(cluster, WatchCursor.Encode(id, [(new ShardId(1), EventPosition.After(new(99_999)))]))).Outcome);
        Assert.Equal(
            WatchOutcome.Compacted, (await OpenAsync(cluster, WatchCursor.Encode(id, [.. positions, (new ShardId(9), default)]))).Outcome);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_reader_that_falls_behind_what_is_kept_is_disconnected_and_costs_nothing_meanwhile()
    {
        var cluster = SimulatedCluster.Make(
            1, shards: 1, replicas: 1, change: o => o with { Replica = o.Replica with { EventBytes = 256 << 10 } });
        cluster[0].Host.HeapBytes = 96 << 20;
        await cluster.StartAllAsync();
        await using var stream = await WatchLog.OpenAsync(cluster[0].Watches);
        await cluster[0].Gateway.WriteAsync("k0", "read in time");
        var reported = new List<string>();
        await Claim.WithinAsync(0.02, () => TakeAll(stream, reported) > 0, "the first event comes");
        for (var i = 1; i < 400; i++)
        {
            await cluster[0].Gateway.WriteAsync($"k{i}", new string('x', 4000));
        }

        Assert.Equal(0, cluster[0].Watches.Load.QueuedBytes);
        await Claim.PassAsync(10); // The node keeps the values of a burst for up to this long.
        await EndsAsync(stream, reported, WatchEnd.Slow);
        Assert.InRange(reported.Count, 1, 100);
        Assert.Equal(reported.Select(static (_, i) => $"k{i}"), reported, StringComparer.Ordinal);
        Assert.Equal(WatchOutcome.Compacted, (await OpenAsync(cluster, stream.Cursor)).Outcome);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task So_many_may_watch_and_no_more()
    {
        var cluster = await SimulatedCluster.StartAsync(1, replicas: 1, change: o => o with { MaxWatches = 2 });
        await using var first = await WatchLog.OpenAsync(cluster[0].Watches);
        await using (var second = await WatchLog.OpenAsync(cluster[0].Watches))
        {
            Assert.Equal(WatchOutcome.Overloaded, (await OpenAsync(cluster, null)).Outcome);
        }

        Assert.DoesNotContain(cluster[0].Gateway.Status.Problems!, IsNearLimit);
        await using var third = await WatchLog.OpenAsync(cluster[0].Watches);
        var warning = Assert.Single(cluster[0].Gateway.Status.Problems!, IsNearLimit);
        Assert.Contains("2 of at most 2 watches", warning.Text, StringComparison.Ordinal);

        static bool IsNearLimit(StatusProblem problem) => problem.Kind == StatusKinds.NearLimit;
    }

    private static async Task<WatchOpening> OpenAsync(SimulatedCluster cluster, string? from) =>
        await cluster[0].Watches.OpenAsync(new WatchRequest(default, from), CancellationToken.None);

    private static Task EndsAsync(IWatchStream stream, List<string> keys, WatchEnd end) => Claim.WithinAsync(
        0.02,
        () =>
        {
            _ = TakeAll(stream, keys);
            return stream.End == end;
        },
        "the watch ends");

    /// <summary>Adds the keys of the events that are ready to a list, and returns its length.</summary>
    private static int TakeAll(IWatchStream stream, List<string> keys)
    {
        while (stream.TryTake() is { } read)
        {
            keys.Add(Text(read.Key));
        }

        return keys.Count;
    }
}
