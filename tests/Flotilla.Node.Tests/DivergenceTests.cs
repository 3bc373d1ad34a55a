using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>The steps of the manual for replicas that differ. n2 was rolled back while n1, the only witness, was down.</summary>
[Trait("Hazard", "17")]
public sealed class DivergenceTests
{
    private static readonly ShardId Shard = new(1);
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(20);

    [Fact]
    public async Task A_shard_that_is_added_later_is_equal_at_the_replicas_that_join_it()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        var added = new ShardId(2);
        Assert.Equal(ChangeCode.Done, (await cluster[0].Changes.AddShardAsync(added, address: null)).Code);

        // A group becomes quiet only after its replicas were compared and found equal.
        await Eventually.IsTrueAsync(
            () => cluster.Running.All(node => cluster[node].Gateway.View.Local
                .Any(replica => replica.Shard == added && replica is { IsQuiet: true, Voters.Count: 3, Slots: > 0, Divergence: null })),
            "it has three voters and slots, and rests");
    }

    [Fact]
    public async Task If_the_witness_also_proves_the_rollback_the_majority_is_kept_by_accepting_it()
    {
        await using var cluster = await DivergeAsync(lost: 40, onTop: 1);
        await Eventually.IsTrueAsync(() => cluster.Running.Any(node => Says(cluster, node, "replicas differ")), "it is found");
        await cluster.StopAsync(1);
        cluster.Change(1, static options => options with { AcceptRollback = true });
        await cluster.StartNodeAsync(1);
        await RemoveWitnessAsync(cluster);
        await cluster[2].Gateway.PutSurelyAsync("next", "v");
        Assert.Equal("of the majority", await cluster[1].Gateway.ReadSurelyAsync("k"));
    }

    [Theory, InlineData(true), InlineData(false)]
    public async Task An_operator_is_told_exports_both_sides_and_keeps_either(bool keepsMajority)
    {
        // n2 gets past the term and index that n1 remembers of it, so n1 cannot prove the rollback.
        await using var cluster = await DivergeAsync(lost: 1, onTop: 10);
        await Eventually.IsTrueAsync(
            () => cluster.Running.All(node => Says(cluster, node, "Shard 1 takes no writes, since its replicas differ"))
                && Says(cluster, 1, "the data on n1 are not those on n2 and n3") && cluster.Log.Has(2610, "replicas differ"),
            "all nodes name the problem");
        await Eventually.IsTrueAsync(
            async () =>
            {
                var refused = await cluster[0].Gateway.PutAsync("k", "later");
                Assert.NotEqual(ResultCode.Ok, refused.Result.Code);
                return refused.Detail?.Contains("the replicas of shard 1 differ", StringComparison.Ordinal) == true;
            },
            "the refusal says why");
        Assert.Equal("of the witness", await ExportAsync(cluster, 0));
        Assert.Equal("of the majority", await ExportAsync(cluster, 2));

        if (keepsMajority)
        {
            await RemoveWitnessAsync(cluster);
        }
        else
        {
            await cluster.StopAsync(1);
            await cluster.StopAsync(2);
            await Eventually.IsTrueAsync(
                async () =>
                {
                    _ = await cluster[0].Changes.RecoverAsync(Shard, confirmed: true, Patience);
                    return cluster[0].Gateway.View.Local is [{ Voters.Count: 1 }];
                },
                "n1 goes on alone");
            await cluster.StartNodeAsync(1);
            await cluster.StartNodeAsync(2);
        }

        await cluster[0].Gateway.PutSurelyAsync("next", "v");
        Assert.Equal(keepsMajority ? "of the majority" : "of the witness", await cluster[0].Gateway.ReadSurelyAsync("k"));
        await Eventually.IsTrueAsync(() => !cluster.Running.Any(node => Says(cluster, node, "replicas differ")), "the problem is gone");
    }

    private static Task RemoveWitnessAsync(TestCluster cluster) => Eventually.IsTrueAsync(
        async () => await cluster[1].Changes.RemoveNodeAsync(TestCluster.Id(0), ShardChoice.All, Patience) is { Code: ChangeCode.Done },
        "n1 is removed");

    private static async Task<TestCluster> DivergeAsync(int lost, int onTop)
    {
        var cluster = await TestCluster.StartAsync(3, shards: 1);
        await cluster[0].Gateway.PutSurelyAsync("k", "old");
        await Eventually.IsTrueAsync(
            () => cluster.Running.All(node => cluster[node].Gateway.View.Local is [{ IsQuiet: true }]), "all have the write");
        await cluster.StopAsync(2);
        var data = cluster.OptionsOf(1).DataDir;
        await cluster.StopAsync(1);
        TestCluster.CopyDirectory(data, data + ".image");
        await cluster.StartNodeAsync(1);
        for (var i = 0; i < lost; i++)
        {
            await cluster[0].Gateway.PutSurelyAsync("k", "of the witness");
        }

        // A disk knows that a write is committed when it stores the next one.
        await cluster[0].Gateway.PutSurelyAsync("other", "v");
        await cluster.KillAsync(1);
        await cluster.StopAsync(0);
        Directory.Delete(data, recursive: true);
        Directory.Move(data + ".image", data);
        await cluster.StartNodeAsync(1);
        await cluster.StartNodeAsync(2);

        for (var i = 0; i < onTop; i++)
        {
            await cluster[1].Gateway.PutSurelyAsync("k", "of the majority");
            var leader = await cluster.LeaderAsync(Shard);
            await cluster[1].Changes.TransferAsync(Shard, TestCluster.Id(3 - leader), Patience);
        }

        await cluster.StartNodeAsync(0);
        return cluster;
    }

    private static bool Says(TestCluster cluster, int node, string words) =>
        cluster[node].Gateway.View.Problems?.Any(problem => problem.Text.Contains(words, StringComparison.Ordinal)) == true;

    private static async Task<string> ExportAsync(TestCluster cluster, int node)
    {
        using var http = new HttpClient(new SocketsHttpHandler { UseProxy = false });
        var bytes = await http.GetByteArrayAsync(new Uri($"http://{cluster[node].Http}/backup?shard=1"));
        string[] values = ["of the witness", "of the majority"];
        return Assert.Single(values, value => bytes.AsSpan().IndexOf(GatewayText.Bytes(value).Span) >= 0);
    }
}
