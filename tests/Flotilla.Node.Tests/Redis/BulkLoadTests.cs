using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Long pipelines of writes through one connection, on whole nodes.</summary>
public sealed class BulkLoadTests
{
    private static readonly string Kilobyte = new('x', 1000);

    [SimulatedFact(Seeds = "1")]
    public Task Long_values_of_a_database_share_entries() => FillsEntriesAsync(database: 1, count: 100, valueBytes: 20_000, maxEntries: 8);

    [SimulatedFact(Seeds = "1")]
    public Task Long_values_of_many_slots_share_entries() => FillsEntriesAsync(database: 0, count: 100, valueBytes: 20_000, maxEntries: 16);

    [SimulatedFact(Seeds = "1")]
    public Task Short_values_of_a_database_share_entries() => FillsEntriesAsync(database: 1, count: 4000, valueBytes: 100, maxEntries: 8);

    [SimulatedFact(Seeds = "1")]
    public async Task Commands_with_more_arguments_than_a_sub_batch_may_have_still_share_entries()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1);
        using var client = await cluster.RedisToAsync(0);
        var add = "SADD s" + string.Concat(Enumerable.Repeat(" m", 500));
        Assert.Equal(":1", await CallAsync(client, add));
        var before = EntriesOf(cluster);
        Assert.Equal(Times(":0", 150), await CallAsync(client, [.. Enumerable.Repeat(add, 150)]));
        Assert.InRange(EntriesOf(cluster) - before, 2, 5);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_sub_batch_whose_records_do_not_fit_a_small_node_is_halved()
    {
        var cluster = SimulatedCluster.Make(1, shards: 1, replicas: 1);
        cluster[0].Host.HeapBytes = 64 << 20;
        await cluster[0].StartAsync();
        await Claim.WithinAsync(3, cluster.HasLeaders, "a leader");
        using var client = await cluster.RedisToAsync(0);
        var value = new string('x', 30_000);
        var keys = Enumerable.Range(0, 600).Select(static i => $"{{k}}{i}").ToArray();
        Assert.Equal(Times("+OK", 600), await CallAsync(client, [.. keys.Select(key => $"SET {key} {value}")]));
        var before = EntriesOf(cluster);
        Assert.Equal(Times(":1", 600), await CallAsync(client, [.. keys.Select(static key => $"DEL {key}")]));
        Assert.InRange(EntriesOf(cluster) - before, 2, 20);
    }

    [SimulatedFact(Seeds = "1..3"), Trait("Hazard", "74")]
    public async Task A_bulk_load_keeps_its_order_and_counts_once_while_a_leader_dies()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster.LeaderOf(new ShardId(1));
        await CountDuringAsync(cluster, (leader + 1) % 3, async () =>
        {
            await Claim.PassAsync(0.02 * cluster.World.Random.NextDouble());
            await cluster[leader].KillAsync();
        });
    }

    [SimulatedFact(Seeds = "1..3"), Trait("Hazard", "74")]
    public async Task A_bulk_load_keeps_its_order_and_counts_once_while_its_node_loses_the_lead()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster.LeaderOf(new ShardId(1));
        await CountDuringAsync(cluster, leader, async () =>
        {
            await Claim.PassAsync(0.02 * cluster.World.Random.NextDouble());
            cluster.Isolate(leader);
            await Claim.PassAsync(1.5);
            cluster.World.Network.HealAll();
        });
    }

    [SimulatedFact(Seeds = "1..2"), Slow, Trait("Hazard", "74")]
    public async Task A_bulk_load_keeps_its_order_and_counts_once_while_slots_move()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1);
        cluster[0].Host.DiskTime = TimeSpan.FromMilliseconds(5);
        await CountDuringAsync(cluster, 0, async () =>
        {
            await cluster[0].AddShardAsync(2);
            await cluster.HaveSharesAsync(SlotShares.Growing, 1, 2);
        });
    }

    private static long EntriesOf(SimulatedCluster cluster) => (long)cluster[0].Replicas.Single().LastApplied.Value;

    private static string Times(string reply, int count) => string.Join(' ', Enumerable.Repeat(reply, count));

    private static async Task FillsEntriesAsync(int database, int count, int valueBytes, int maxEntries)
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1);
        using var client = await cluster.RedisToAsync(0);
        Assert.Equal("+OK +OK", await CallAsync(client, $"SELECT {database}", "SET first 1"));
        var before = EntriesOf(cluster);
        var value = new string('x', valueBytes);
        Assert.Equal(Times("+OK", count), await CallAsync(client, [.. Enumerable.Range(0, count).Select(i => $"SET k{i} {value}")]));
        Assert.InRange(EntriesOf(cluster) - before, 1, maxEntries);
    }

    // Each reply is a counter's new value, so it shows a write that was repeated, lost or overtaken.
    private static async Task CountDuringAsync(SimulatedCluster cluster, int node, Func<Task> trouble)
    {
        const int counters = 20;
        using var client = await cluster.RedisToAsync(node);
        Assert.Equal("+OK", await CallAsync(client, "SET first 1"));
        var troubled = trouble();
        for (var first = 0; !troubled.IsCompleted; first += 3 * counters)
        {
            var numbers = Enumerable.Range(first, 3 * counters).ToArray();
            var replies = await CallAsync(client, [.. numbers.Select(static i => $"INCR {Kilobyte}{i % counters}")]);
            Assert.Equal(string.Join(' ', numbers.Select(static i => $":{(i / counters) + 1}")), replies);
        }

        await troubled;
    }
}
