using System.Net;
using Flotilla.Node.Access;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>The answer to a change of the cluster or its users says only what is certain.</summary>
public sealed class ChangeOutcomeTests
{
    [SimulatedTheory, Slow, Trait("Hazard", "113")]
    [InlineData("POST", "/removeshard?shardID=1"), InlineData("PUT", "/config/mode?waitSeconds=5")]
    public async Task A_change_in_the_log_of_a_leader_that_loses_its_majority_is_indeterminate(string method, string target)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 2);
        await cluster[0].Changes.SnapshotAsync(ShardChoice.All, TimeSpan.FromSeconds(1));
        var leader = cluster.LeaderOf(new ShardId(1));
        using var http = cluster.HttpTo(leader);
        cluster.Isolate(leader);
        Assert.Equal(HttpStatusCode.GatewayTimeout, await SendAsync());

        // No leader takes the second request.
        Assert.Equal(HttpStatusCode.ServiceUnavailable, await SendAsync());

        async Task<HttpStatusCode> SendAsync()
        {
            using var request = new HttpRequestMessage(new HttpMethod(method), target);
            request.Content = method == "PUT" ? new StringContent("""{"mode":"sync","shards":[1]}""") : null;
            using var answer = await http.SendAsync(request);
            return answer.StatusCode;
        }
    }

    [SimulatedFact, Trait("Hazard", "113")]
    public async Task A_change_whose_request_gets_no_reply_is_in_doubt_and_one_that_was_never_sent_is_not()
    {
        var timeout = TimeSpan.FromSeconds(8);
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var shard = ShardChoice.One(new ShardId(1));
        var follower = (cluster.LeaderOf(new ShardId(1)) + 1) % 3;
        Assert.Equal(ChangeCode.Done, (await cluster[follower].Changes.SnapshotAsync(shard, timeout)).Code);
        cluster.Isolate(follower);

        // The first attempt still finds the stream open. The last one finds no leader, and must not hide the first.
        var sent = await cluster[follower].Changes.SnapshotAsync(shard, timeout);
        Assert.Equal((ChangeCode.NotLeader, true), (sent.Code, sent.IsInDoubt));

        var notSent = await cluster[follower].Changes.SnapshotAsync(shard, timeout);
        Assert.Equal((ChangeCode.NotLeader, false), (notSent.Code, notSent.IsInDoubt));
    }

    [SimulatedFact]
    public async Task A_node_that_has_not_heard_of_a_user_does_not_call_it_removed()
    {
        var timeout = TimeSpan.FromSeconds(3);
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await Claim.WithinAsync(1, () => cluster.Running.All(node => cluster[node].Access.State.IsKnown), "all know the users");
        var leader = cluster.LeaderOf(new ShardId(1));
        var behind = (leader + 1) % 3;
        cluster.Isolate(behind);
        var users = new UserChanges(cluster[leader].Access);
        Assert.Equal(ChangeCode.Done, (await users.SetAsync("ann", [], timeout)).Answer.Code);
        Assert.NotEqual(ChangeCode.Done, (await new UserChanges(cluster[behind].Access).RemoveAsync("ann", timeout)).Answer.Code);
        Assert.Equal(ChangeCode.Done, (await users.RemoveAsync("nobody", timeout)).Answer.Code);
    }
}
