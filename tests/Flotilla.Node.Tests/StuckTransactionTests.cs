using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using static Flotilla.Node.Tests.Clusters.MembershipSteps;

namespace Flotilla.Node.Tests;

/// <summary>What operators see of transactions, and what becomes of their locks when nodes are lost for good.</summary>
public sealed class StuckTransactionTests
{
    [SimulatedFact(Seeds = "1")]
    public async Task Each_commit_counts_once_and_conflicts_count_too()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        string[] pair = [cluster[0].AccountIn(1), cluster[0].AccountIn(2)];
        await Task.WhenAll(Enumerable.Range(0, 6).Select(i => cluster[i % 3].Gateway.TransferAsync(pair[i % 2], pair[1 - (i % 2)], 1)));
        await Claim.PassAsync(0.3);
        var counts = cluster.Nodes().SelectMany(static node => node.Gateway.Status.Local).Select(static r => r.Transactions).ToList();
        Assert.Equal((6, 0), (counts.Sum(static count => count?.Committed), counts.Sum(static count => count?.Open)));
        Assert.Contains(counts, static count => count?.Conflicts > 0);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_transaction_whose_anchor_is_lost_is_a_problem_until_that_shard_is_recovered()
    {
        var cluster = await LoseTwoInATransferAsync();
        var survivor = cluster[2];
        await RecoverAsync(survivor, 2);
        await Claim.WithinAsync(6, () => survivor.Warns("has waited for shard 1"), "status names the shard");
        Assert.Matches("\"open\":1,\"oldestMs\":\\d{4,},\"waitsFor\":1", (await survivor.HttpGetAsync("/raft/status")).Text);
        var plain = await survivor.HttpGetAsync("/backup?shard=2");
        Assert.Contains("a transaction waits for shard 1", plain.Text, StringComparison.Ordinal);
        Assert.NotEmpty(await cluster.BalancesAsync(2, "/backup?shard=2&view=none"));

        await RecoverAsync(survivor, 1);
        await survivor.TouchAllAsync().TakesAtMost(3);
        await Claim.WithinAsync(0.3, () => !survivor.Warns("transaction"), "the problem is gone");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Replicas_that_are_rebuilt_meanwhile_free_the_keys_too()
    {
        var cluster = await LoseTwoInATransferAsync();
        await RecoverAsync(cluster[2], 2);
        await cluster[2].Changes.SnapshotAsync(ShardChoice.One(new ShardId(2)), ChangeTimeout).IsDoneAsync();
        var added = await cluster.JoinThroughAsync(2);
        await Claim.WithinAsync(
            10, () => added.Gateway.Status.Local.Any(static r => r is { Standing: Standing.Voter, Transactions.Open: 1 }),
            "n4 has the part");
        await RecoverAsync(cluster[2], 1);
        await added.TouchAllAsync().TakesAtMost(3);
        await Claim.WithinAsync(1, () => !added.Gateway.Status.Local.Any(static r => r.Transactions?.Open > 0), "n4 has no part");
    }

    // Shard 2 has a part, and shard 1 is its anchor.
    private static async Task<SimulatedCluster> LoseTwoInATransferAsync()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 2);
        await cluster[0].TouchAllAsync();
        await cluster[2].Changes.TransferAsync(new ShardId(2), SimulatedCluster.Id(2), ChangeTimeout).IsDoneAsync();
        await Claim.PassAsync(0.2);
        cluster.World.Network.Hold(cluster[2].Host, cluster[0].Host);
        _ = cluster[0].Gateway.TransferAsync(cluster[0].AccountIn(1), cluster[0].AccountIn(2), 5);
        await Claim.PassAsync(0.05);
        await Task.WhenAll(cluster[0].KillAsync(), cluster[1].KillAsync());
        await Claim.PassAsync(3);
        return cluster;
    }

    private static async Task RecoverAsync(WholeNode survivor, int shard)
    {
        var answer = await survivor.Changes.RecoverAsync(new ShardId(shard), confirmed: true, ChangeTimeout).IsDoneAsync();
        Assert.Contains("may be partly applied", answer.Shards[0].Detail, StringComparison.Ordinal);
    }
}
