using System.Net.Http.Json;
using System.Text.Json;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests;

/// <summary>Full memory does not stop a node: the cluster refuses further records and goes on.</summary>
public sealed class FullMemoryTests
{
    private static readonly ShardId Shard = new(1);

    [Theory]
    [InlineData(ShardMode.Raft)]
    [InlineData(ShardMode.Chain)]
    [InlineData(ShardMode.Quorum)]
    public async Task One_full_voter_is_named_at_every_door_while_reads_and_deletes_go_on(ShardMode mode)
    {
        var percent = new int[3];
        await using var cluster = await TestCluster.StartAsync(
            3, shards: 1,
            change: options => TestCluster.Calm(options) with
            {
                Mode = mode,
                MemoryPercent = () => Math.Max(1, Volatile.Read(ref percent[options.NodeId.Value[^1] - '1'])),
            });
        var leader = await cluster.LeaderAsync(Shard);
        await cluster[leader].Gateway.PutSurelyAsync("k", "v");
        var full = (leader + 1) % 3;
        percent[full] = 97;
        var words = $"the memory of {TestCluster.Id(full)} is full";
        foreach (var node in cluster.Running)
        {
            await Eventually.IsTrueAsync(
                async () => (await cluster[node].Gateway.PutAsync("more", "v")).Result.Code == ResultCode.Overloaded,
                "no more records are taken");
            using var http = new HttpClient();
            using var answer = await http.PutAsJsonAsync(
                $"http://{cluster[node].Http}/kv/more", new { value = "v" }, TestContext.Current.CancellationToken);
            Assert.Equal(429, (int)answer.StatusCode);
            var problem = await answer.Content.ReadFromJsonAsync<JsonElement>(TestContext.Current.CancellationToken);
            Assert.Contains(words, problem.GetProperty("detail").GetString(), StringComparison.Ordinal);
            Assert.Equal("v", await cluster[node].Gateway.ReadSurelyAsync("k"));
        }

        Assert.Equal(leader, cluster.LeaderOf(Shard));
        Assert.Contains(
            cluster[full].Gateway.View.Problems!, problem => problem.Text.Contains("97 % of its memory", StringComparison.Ordinal));
        Assert.Equal(
            ResultCode.Ok, (await cluster[leader].Gateway.ExecuteAsync(Command.Delete("k"u8.ToArray()), CallOptions.Default)).Result.Code);
        percent[full] = 50;
        await Eventually.IsTrueAsync(
            async () => (await cluster[leader].Gateway.PutAsync("more", "v")).Result.Code == ResultCode.Ok, "records are taken again");
    }

    [Fact]
    public async Task A_full_node_that_is_gone_keeps_nobody_from_writing()
    {
        var percent = 97;
        await using var cluster = await TestCluster.StartAsync(
            3, shards: 1, change: options => options with { MemoryPercent = () => options.NodeId == TestCluster.Id(2) ? percent : 1 });
        await cluster.LeaderAsync(Shard);
        await Eventually.IsTrueAsync(
            async () => (await cluster[0].Gateway.PutAsync("k", "v")).Result.Code == ResultCode.Overloaded, "no more records are taken");
        await cluster.KillAsync(2);
        await Eventually.IsTrueAsync(
            async () => (await cluster[0].Gateway.PutAsync("k", "v")).Result.Code == ResultCode.Ok, "the others take records");
    }
}
