using System.Net;
using System.Text.Json;
using Flotilla.Contracts.Http;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology.Descriptors;
using static Flotilla.Node.Tests.Clusters.LaggingCluster;

namespace Flotilla.Node.Tests;

/// <summary><c>GET /raft/ok-to-stop</c>, and the warning of a node whose shutdown costs a shard its majority.</summary>
[Trait("Hazard", "102")]
public sealed class OkToStopTests
{
    private const int StopCostsMajority = 3012;

    [SimulatedFact]
    public async Task One_node_of_three_may_stop_and_then_no_other()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        Assert.True((await RequestAsync(cluster[0], cluster[2])).OkToStop);
        Assert.All((await RequestAsync(cluster[0], cluster[1], cluster[2])).Shards, static shard => Assert.True(shard.TooFewVoters));
        await cluster[2].StopAsync();
        Assert.Equal(0, cluster.Log.Count(StopCostsMajority));

        Assert.True((await RequestAsync(cluster[0], cluster[2])).OkToStop);
        Assert.Equal(
            [new(1, "n3 does not answer", false), new(2, "n3 does not answer", false), new(3, "n3 does not answer", false)],
            (await RequestAsync(cluster[0], cluster[1])).Shards);
        await cluster[1].StopAsync();
        Assert.True(cluster.Log.Has(StopCostsMajority, "Node n2 is stopping, which leaves 3 of its shards without a majority"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_node_that_lags_long_after_its_start_stays_ready_but_no_other_may_stop()
    {
        var nodes = await StartAsync();
        await Claim.WithinAsync(1, () => IsReadyAsync(nodes.Lagging), "the node is ready");
        nodes.Lagging.Process.IsFrozen = true;
        await nodes.WriteAsync();
        nodes.Lagging.Process.IsFrozen = false;
        await Claim.WithinAsync(1, () => nodes.Leader.Replica().RunsTransfer, "a stream begins");

        Assert.True(await IsReadyAsync(nodes.Lagging));
        var risk = Assert.Single((await RequestAsync(nodes.Leader, nodes.Healthy)).Shards);
        Assert.StartsWith($"{nodes.Lagging.Options.NodeId} is catching up", risk.Reason, StringComparison.Ordinal);
        Assert.True((await RequestAsync(nodes.Leader, nodes.Lagging)).OkToStop);
        await Claim.WithinAsync(6, async () => (await RequestAsync(nodes.Leader, nodes.Healthy)).OkToStop, "the other follower may stop");
        Assert.Equal(1, nodes.Cluster.Log.Count(StreamInstalled));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_follower_warns_at_its_shutdown_if_the_other_follower_is_still_catching_up()
    {
        var nodes = await StartAsync();
        await nodes.LeaveBehindAsync();
        await nodes.StartLaggingAsync();
        await nodes.Healthy.StopAsync().TakesAtMost(1);
        Assert.True(nodes.Cluster.Log.Has(StopCostsMajority, $"Shard 1: {nodes.Lagging.Options.NodeId} is catching up"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_leader_may_not_stop_if_its_followers_do_not_reach_each_other()
    {
        var nodes = await StartAsync();
        nodes.Cluster.World.Network.Partition(nodes.Healthy.Host, nodes.Lagging.Host);
        await Claim.PassAsync(2);
        var risk = Assert.Single((await RequestAsync(nodes.Leader, nodes.Leader)).Shards);
        Assert.EndsWith("do not all reach each other", risk.Reason, StringComparison.Ordinal);
        Assert.True((await RequestAsync(nodes.Leader, nodes.Healthy)).OkToStop);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_voter_with_a_full_disk_does_not_count_although_it_has_every_entry()
    {
        var nodes = await StartAsync();
        nodes.Lagging.Host.Disk.FreeBytes = 0;
        await Claim.PassAsync(3);
        var risk = Assert.Single((await RequestAsync(nodes.Leader, nodes.Healthy)).Shards);
        Assert.Equal($"{nodes.Lagging.Options.NodeId} has a full disk", risk.Reason);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Two_of_five_voters_may_stop_and_mode_sync_adds_a_warning()
    {
        var cluster = await SimulatedCluster.StartAsync(5, shards: 1, replicas: 5);
        Assert.Empty((await RequestAsync(cluster[0], cluster[3], cluster[4])).Warnings);
        await cluster[0].SwitchAsync(ShardMode.Sync);
        await cluster.AllSeeAsync(1, static status => status.Shards[0].Mode == "sync", "all know the mode");
        var answer = await RequestAsync(cluster[0], cluster[3], cluster[4]);
        Assert.True(answer.OkToStop);
        Assert.Contains("--heal-after", Assert.Single(answer.Warnings), StringComparison.Ordinal);
    }

    [SimulatedTheory(Seeds = "1")]
    [InlineData("", "Name the node"), InlineData("?node=n1,n9", "There is no node n9"), InlineData("?node=n1&wait=1", "not supported")]
    public async Task A_wrong_question_is_never_answered_with_yes(string query, string words)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (status, text) = await cluster[0].HttpGetAsync($"/raft/ok-to-stop{query}");
        Assert.Equal(HttpStatusCode.BadRequest, status);
        Assert.Contains(words, text, StringComparison.Ordinal);
    }

    private static async Task<OkToStopDocument> RequestAsync(WholeNode queried, params WholeNode[] stopping)
    {
        var names = string.Join(',', stopping.Select(static node => node.Options.NodeId));
        var (status, text) = await queried.HttpGetAsync($"/raft/ok-to-stop?node={names}");
        var answer = JsonSerializer.Deserialize(text, DocumentsJson.Default.OkToStopDocument)!;
        Assert.Equal(answer.OkToStop ? HttpStatusCode.OK : HttpStatusCode.Conflict, status);
        return answer;
    }
}
