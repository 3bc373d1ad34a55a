using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests;

/// <summary>One bound limits the memory that the register epochs of all shards of a node take together.</summary>
public sealed class OverlayBoundTests
{
    private const long Bound = 1 << 20;
    private static readonly string Value = new('v', 10_000);

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Epochs_are_renewed_before_the_overlays_of_all_shards_together_reach_the_bound()
    {
        var cluster = await StartAsync(ShardMode.Quorum);

        // The writes take three times the bound in total, but each shard stays below it. A node checks at least once a second.
        for (var key = 0; key < 300; key++)
        {
            await cluster[key % 3].Gateway.WriteAsync($"k{key}", Value);
            await Claim.PassAsync(0.015);
            Assert.InRange(OverlaysOf(cluster[key % 3]), 0, Bound - 1);
        }

        await Claim.WithinAsync(0.2, () => cluster.Nodes().Max(OverlaysOf) <= Bound / 2, "no node has more than half of it");
        Assert.True(await cluster[0].Gateway.HasKeysAsync(300, Value));
    }

    [SimulatedFact, Slow]
    public async Task Where_none_can_be_renewed_writes_are_refused_at_the_bound_and_reads_go_on()
    {
        // An async epoch ends only while every voter answers.
        var cluster = await StartAsync(ShardMode.Async);
        await cluster[2].KillAsync();
        var written = 0;
        while ((await cluster[0].Gateway.PutAsync($"k{written}", Value)).Result.Code == ResultCode.Ok)
        {
            Assert.True(++written * Value.Length < Bound * 1.2);
            await Claim.PassAsync(0.015);
        }

        Assert.True(written * Value.Length > Bound * 0.95);
        await cluster[0].Gateway.RefusesAsync(ResultCode.Overloaded, "1 MiB");
        Assert.True(await cluster[0].Gateway.HasKeysAsync(written, Value));
        await cluster[2].StartAsync();
        await Claim.WithinAsync(
            0.5, async () => (await cluster[0].Gateway.PutAsync("k", "v")).Result.Code == ResultCode.Ok, "writes go on");
    }

    private static async Task<SimulatedCluster> StartAsync(ShardMode mode)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 4, change: o => o with { Mode = mode, OverlayBytes = Bound });
        await cluster[0].SwitchAsync(mode);
        return cluster;
    }

    private static long OverlaysOf(WholeNode node) => node.Gateway.Status.Local.Sum(static replica => replica.Epoch?.Bytes ?? 0);
}
