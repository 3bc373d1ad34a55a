using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Clusters.MembershipSteps;

namespace Flotilla.Node.Tests;

/// <summary>A cluster that an earlier release began switches to the newest ring while clients write and read.</summary>
public sealed class RingUpgradeTests
{
    [SimulatedFact(Seeds = "1"), Slow]
    public async Task The_ring_is_upgraded_paused_and_goes_on_while_clients_write_and_read()
    {
        var cluster = await SimulatedCluster.StartAsync(3, change: static options => options with { Ring = Ring.First });
        var changes = cluster[0].Changes;
        var load = await CheckedLoad.StartAsync(cluster, keys: 300);

        // The moves are paused first, so the new ring alone moves nothing.
        var before = Ranges();
        await cluster[1].Changes.SetRingAsync(Ring.Newest, isPaused: true, ChangeTimeout).IsDoneAsync();
        await cluster.AllSeeAsync(
            0.05, static status => status.Shards.All(static s => s is { Ring: Ring.Newest, IsPaused: true }), "all know");
        var waits = await changes.SetRingAsync(Ring.Newest, isPaused: null, ChangeTimeout);
        Assert.Equal(ChangeCode.UnderWay, waits.Code);
        Assert.All(waits.Shards, static shard => Assert.EndsWith("; moves are paused", shard.Detail, StringComparison.Ordinal));
        Assert.Equal(before, Ranges());

        await cluster[2].Changes.SetRingAsync(Ring.Newest, isPaused: false, TimeSpan.FromSeconds(10)).IsDoneAsync();
        await cluster.HaveSharesAsync(0.05, 1, 2, 3);
        await load.CheckAsync();
        Assert.Empty(load.Failures);
        await changes.SetRingAsync(Ring.First, isPaused: false, 2 * ChangeTimeout).EndsAsync(ChangeCode.Refused);

        // A new shard uses the new ring from the beginning.
        Assert.Equal(ChangeCode.Done, (await changes.AddShardAsync(new ShardId(4), null)).Code);
        await cluster.HaveSharesAsync(6, 1, 2, 3, 4);

        (int, int)[] Ranges() => [.. cluster[0].Gateway.Status.Shards.SelectMany(static shard => shard.Ranges)];
    }
}
