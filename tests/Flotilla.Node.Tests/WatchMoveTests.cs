using Flotilla.Node.Tests.Clusters;

namespace Flotilla.Node.Tests;

/// <summary>Watches on nodes whose slots move from shard to shard and back.</summary>
public sealed class WatchMoveTests
{
    [SimulatedTheory(Seeds = "1"), Slow, InlineData(true), InlineData(false), Trait("Hazard", "41")]
    public async Task Each_write_comes_once_and_in_order_while_its_slot_goes_to_a_new_shard_and_back(bool spreadsLeaders)
    {
        var cluster = await SimulatedCluster.StartAsync(
            3, change: o => o with { SpreadsLeaders = spreadsLeaders, RetiredTimeout = TimeSpan.FromSeconds(1) });
        var (process, router) = await cluster.StartRouterAsync();
        await using var atNode = await WatchLog.StartAsync(cluster[0].Watches);
        await using var atRouter = await WatchLog.StartAsync(WholeNode.In(process, router.Watches));
        await using var roaming = await WatchLog.StartAsync(cluster[1].Watches);
        var first = atNode.Cursor;
        await using var writers = new Writers(cluster[0].Gateway, cluster[1].Gateway) { Pause = TimeSpan.FromMilliseconds(80) };
        await using var roamer = new Repeated(1, 0.2, _ => roaming.ContinueAtAsync(cluster[cluster.World.Random.Next(3)].Watches));

        await cluster[1].AddShardAsync(4);
        await cluster.HaveSharesAsync(SlotShares.Growing, 1, 2, 3, 4);
        await writers.MoreAsync(40);
        Assert.Contains(atNode.Events, static e => e.Version.SlotEpoch == 2);
        var between = atNode.Cursor;
        await cluster[0].RemoveShardAsync(4);
        await cluster.HaveSharesAsync(SlotShares.Shrinking, 1, 2, 3);
        await Claim.WithinAsync(3.5, () => cluster.Log.Count(2410) == 3, "nobody hosts it any more");
        await writers.MoreAsync(40);
        await writers.StopAsync();
        await Task.WhenAll(atNode.HasAllAsync(writers), atRouter.HasAllAsync(writers), roaming.HasAllAsync(writers));

        // No node keeps the events of the fourth shard any more.
        foreach (var (old, why) in new[] { (first, "from shard 4"), (between, "shard 4") })
        {
            var opening = await cluster[2].Watches.OpenAsync(new WatchRequest(default, old), CancellationToken.None);
            Assert.Equal(WatchOutcome.Compacted, opening.Outcome);
            Assert.Contains(why, opening.Detail, StringComparison.OrdinalIgnoreCase);
        }
    }
}
