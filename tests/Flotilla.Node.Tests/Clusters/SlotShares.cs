using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>Adds and removes shards, and checks their slots and the records that move with them.</summary>
internal static class SlotShares
{
    /// <summary>Seconds. A new shard gets a replica a second, and then its slots.</summary>
    public const double Growing = 5;

    /// <summary>Seconds. A shard begins a move to each target every 100 ms, with 1024 slots at most.</summary>
    public const double Shrinking = 3;

    public static async Task AddShardAsync(this WholeNode node, int shard) =>
        Assert.Equal(ChangeCode.Done, (await node.Changes.AddShardAsync(new ShardId(shard), address: null)).Code);

    public static async Task RemoveShardAsync(this WholeNode node, int shard) =>
        Assert.Equal(ChangeCode.Done, (await node.Changes.RemoveShardAsync(new ShardId(shard), TimeSpan.FromSeconds(2))).Code);

    public static ShardStatus? StatusOf(this WholeNode node, int shard) =>
        node.Gateway.Status.Shards.FirstOrDefault(one => one.Shard.Value == shard);

    public static int SlotCount(this ShardStatus? shard) => shard?.Ranges.Sum(static range => range.Last - range.First + 1) ?? 0;

    /// <summary>Every running node sees these shards alone, all active, each with the slots that the ring gives it.</summary>
    public static Task HaveSharesAsync(this SimulatedCluster cluster, double seconds, params int[] shards)
    {
        var ring = new Ring([.. shards.Select(static shard => new ShardId(shard))]);
        var shares = shards.Select(shard => (shard, "active", ring.SlotsOf(new ShardId(shard)).Count)).ToArray();
        return Claim.WithinAsync(
            seconds,
            () => cluster.Running.All(node => cluster[node].Gateway.Status.Shards
                .Select(static one => (one.Shard.Value, one.State, one.SlotCount())).SequenceEqual(shares)),
            $"the shards {string.Join(", ", shards)} have their shares");
    }

    /// <summary>The keys of <see cref="StoreKeysAsync"/>, in their order. Each is its own value.</summary>
    public static string[] StoredKeys(int count) => [.. Enumerable.Range(0, count).Select(static i => $"k-{i:D4}")];

    public static async Task StoreKeysAsync(this WholeNode node, int count) => Assert.All(
        await node.Gateway.ExecuteManyAsync(
            [.. StoredKeys(count).Select(Bytes).Select(static key => Command.Put(key, key))], CallOptions.Default),
        static answer => Assert.Equal(ResultCode.Ok, answer.Result.Code));

    public static async Task HasKeysAsync(this WholeNode node, int count) => Assert.Equal(
        StoredKeys(count),
        (await node.Gateway.ExecuteManyAsync([.. StoredKeys(count).Select(static key => Command.Get(Bytes(key)))], CallOptions.Default))
            .Select(static answer => Text(answer.Result.Value)),
        StringComparer.Ordinal);
}
