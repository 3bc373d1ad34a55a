using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using static Flotilla.Node.Tests.Clusters.SlotShares;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>Reads of many keys, also while slots move.</summary>
public sealed class ScanTests
{
    [SimulatedFact(Seeds = "1"), Trait("Hazard", "44")]
    public async Task Each_key_that_is_there_all_the_time_is_listed_once_and_in_order_while_slots_come_and_go()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await cluster[0].StoreKeysAsync(300);

        // These keys come beside the permanent ones, so pages end elsewhere each time.
        await using var writer = new Repeated(1, 0.05, _ => cluster[0].Gateway.WriteAsync($"k-{cluster.World.Random.Next(300):D4}+", "v"));
        await using var readers = new Repeated(3, 0, async node =>
        {
            var listed = new List<string>();
            for (ReadOnlyMemory<byte>? from = Bytes(""); from is { } first; await Claim.PassAsync(0.05))
            {
                var page = await cluster[node].Gateway.ScanAsync(new ScanRequest(first, Bytes("k-"), 37, 1 << 20), CallOptions.Default);
                Assert.Equal(ResultCode.Ok, page.Code);
                Assert.InRange(page.Records.Count, 1, 37);
                listed.AddRange(page.Records.Select(static record => Text(record.Key)));
                from = page.Next;
            }

            Assert.Equal(StoredKeys(300), listed.Where(static key => key[^1] != '+'), StringComparer.Ordinal);
        });
        await cluster[0].AddShardAsync(4);
        await cluster.HaveSharesAsync(Growing, 1, 2, 3, 4);
        await cluster[1].RemoveShardAsync(1);
        await cluster.HaveSharesAsync(Shrinking, 2, 3, 4);
        await readers.MoreAsync(4, seconds: 2);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_prefix_with_a_hash_tag_needs_only_its_own_shard()
    {
        var cluster = await SimulatedCluster.StartAsync(2, shards: 2, replicas: 1);
        var gateway = cluster[0].Gateway;
        var shard = (await gateway.PutAsync("a{b}c", "v")).Shard;
        await Task.WhenAll(Enumerable.Range(0, 20).Select(i => gateway.WriteAsync($"{{}}{i}", "v")));
        async Task<ScanAnswer> ScanAsync(string prefix) =>
            await gateway.ScanAsync(new ScanRequest(default, Bytes(prefix), 100, 1 << 20), CallOptions.Default);

        Assert.Equal(20, (await ScanAsync("{}")).Records.Count);
        gateway = cluster[cluster.LeaderOf(shard)].Gateway;
        await cluster[1 - cluster.LeaderOf(shard)].KillAsync();
        Assert.Single((await ScanAsync("a{b}")).Records);
        Assert.Equal(ResultCode.NoQuorum, (await ScanAsync("a{b")).Code);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Keys_of_any_shards_are_read_together_also_while_they_move()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        for (var user = 0; user < 40; user++)
        {
            await cluster[user % 3].Gateway.WriteAsync($"{{{user}}}a", "1");
            await cluster[user % 3].Gateway.WriteAsync($"{{{user}}}b", "2");
        }

        await using var readers = new Repeated(2, 0.01, async node =>
        {
            var user = cluster.World.Random.Next(40);
            var answer = await cluster[node].Gateway.GetManyAsync(
                [Bytes($"{{{user}}}b"), Bytes($"{{{user}}}none"), Bytes($"{{{user}}}a")], CallOptions.Default);
            Assert.Equal((ResultCode.Ok, "2 1"), (answer.Code, string.Join(' ', answer.Records.Select(static one => Text(one.Value)))));
        });
        await cluster[0].AddShardAsync(4);
        await cluster.HaveSharesAsync(Growing, 1, 2, 3, 4);
        await readers.MoreAsync(40, seconds: 0.5);

        var ring = new Ring([.. Enumerable.Range(1, 4).Select(static s => new ShardId(s))]);
        var owner = ring.Owner(Slot.Of("{0}a"u8));
        var apart = Enumerable.Range(0, 40).Select(static i => $"{{{i}}}a").First(key => ring.Owner(Slot.Of(Bytes(key).Span)) != owner);
        var both = await cluster[1].Gateway.GetManyAsync([Bytes("{0}a"), Bytes(apart)], CallOptions.Default);
        Assert.Equal($"{{0}}a {apart}", string.Join(' ', both.Records.Select(static one => Text(one.Key))));
        Assert.Equal(ResultCode.BadRequest, (await cluster[1].Gateway.GetManyAsync([], CallOptions.Default)).Code);
    }
}
