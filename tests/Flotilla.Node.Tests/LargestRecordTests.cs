using System.Net;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Hosting;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>A record of the largest key and value that <c>--max-key</c> and <c>--max-value</c> allow can be sent everywhere.</summary>
public sealed class LargestRecordTests
{
    private const string Bytes = "application/octet-stream";
    private static readonly string Key = new('k', ReplicaOptions.LongestKeyBytes);

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task The_longest_key_with_the_largest_value_is_read_from_each_node_in_raft_and_quorum_and_after_a_move()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 2, change: static options => options with
        {
            Replica = options.Replica with { MaxKeyBytes = Key.Length, MaxValueBytes = ReplicaOptions.LongestValueBytes },
        });
        var value = new byte[ReplicaOptions.LongestValueBytes];
        await using (var log = await WatchLog.StartAsync(cluster[1].Watches))
        {
            await PutAsync(node: 0);
            await Claim.WithinAsync(
                0.2, () => log.Events is [var reported] && reported.Value.Span.SequenceEqual(value), "whoever watches is told");
        }

        foreach (var mode in new[] { ShardMode.Quorum, ShardMode.Raft })
        {
            await cluster[0].SwitchAsync(mode, seconds: 1);
            await ReadAsync();
            await PutAsync(node: (int)mode % 3);
            await ReadAsync();
        }

        // All slots of the record's shard move to the other shard.
        var shard = (await cluster[0].Gateway.GetAsync(GatewayText.Bytes(Key), CallOptions.Default)).Shard;
        Assert.Equal(ChangeCode.Done, (await cluster[0].Changes.RemoveShardAsync(shard, TimeSpan.FromSeconds(1))).Code);
        await Claim.WithinAsync(
            2, () => cluster.Nodes().All(node => node.Gateway.Status.Shards.All(s => s.Shard != shard || s.Ranges is [])),
            "they have moved");
        await ReadAsync();

        async Task PutAsync(int node)
        {
            cluster.World.Random.NextBytes(value);
            using var content = new ByteArrayContent(value) { Headers = { ContentType = new(Bytes) } };
            using var answer = await cluster.HttpTo(node).PutAsync($"/kv/{Key}", content);
            Assert.True(answer.StatusCode == HttpStatusCode.OK, await answer.Content.ReadAsStringAsync());
        }

        async Task ReadAsync()
        {
            foreach (var node in cluster.Running)
            {
                using var request = new HttpRequestMessage(HttpMethod.Get, $"/kv/{Key}") { Headers = { { "Accept", Bytes } } };
                using var answer = await cluster.HttpTo(node).SendAsync(request);
                Assert.True((await answer.Content.ReadAsByteArrayAsync()).AsSpan().SequenceEqual(value), $"{answer.StatusCode} at {node}");
            }
        }
    }
}
