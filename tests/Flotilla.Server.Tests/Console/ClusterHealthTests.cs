using Flotilla.Contracts.Http;
using Flotilla.Server.Console;
using Flotilla.Server.Tests.Fakes;

namespace Flotilla.Server.Tests.Console;

public sealed class ClusterHealthTests
{
    [Theory]
    [InlineData("n1 n2 n3", "raft n1:n1n2n3, raft n2:n1n2n3", "good", "Healthy: survives the loss of any 1 node.")]
    [InlineData("n1 n2 n3 n4 n5", "raft n1:n1n2n3n4n5", "good", "Healthy: survives the loss of any 2 nodes.")]
    [InlineData("n1 n2 n3 n4 n5", "raft n1:n1n2n3n4n5, raft n1:n1n2n3", "good", "Healthy: survives the loss of any 1 node.")]
    [InlineData("n1 n2", "raft n1:n1n2", "warning", "Works, but the loss of one node may stop writes in all shards: too few replicas.")]
    [InlineData(
        "n1 n2 -n3", "raft n1:n1n2n3, raft n2:n1n2n3", "warning",
            "Works without n3, but one more node failure would stop writes in all shards.")]
    [InlineData(
        "n1 n2 n3 -n4", "raft n1:n1n2n3, raft n2:n2n3n4", "warning",
            "Works without n4, but one more node failure would stop writes in shard 2.")]
    [InlineData("n1 n2 n3 -n4", "raft n1:n1n2n3", "warning", "Works without n4, and survives the loss of any 1 node more.")]
    [InlineData("n1 -n2 -n3", "raft -:n1n2n3", "bad", "n1 accepts no writes for all shards: n2 and n3 do not answer.")]
    [InlineData("n1 n2 n3", "raft -:n1n2n3, raft n1:n1n2n3", "bad", "No writes in shard 1: a leader is being elected.")]
    [InlineData("n1 n2 n3 -n4", "raft -:n1n2n3, raft n1:n1n2n4", "bad", "No writes in shard 1: a leader is being elected.")]
    [InlineData("n1 n2 -n3", "sync n1:n1n2n3, raft n1:n1n2n3", "bad", "n1 accepts no writes for shard 1: n3 does not answer.")]
    [InlineData("n1 n2 n3", "quorum! -:n1n2n3", "good", "Healthy: survives the loss of any 1 node.")]
    [InlineData("n1 -n2 -n3", "quorum! -:n1n2n3", "bad", "n1 accepts no writes for all shards: n2 and n3 do not answer.")]
    [InlineData("n1 -n2 n3", "async! -:n1n2n3", "warning",
        "Works without n2, and goes on serving after the loss of any 1 node more. "
            + "The newest acknowledged writes of a lost node may be lost: mode async in all shards.")]
    [InlineData("n1", "", "bad", "No shard is known yet: no node has answered.")]
    public void A_sentence_says_what_the_cluster_survives(string nodes, string shards, string level, string sentence) =>
        Assert.Equal(new HealthPart(level, sentence), ClusterHealth.Of(Statuses.Of(nodes, shards), []));

    [Theory]
    [InlineData("async! -:n1n2n3", "Healthy: goes on serving after the loss of any 2 nodes.", "all shards")]
    [InlineData("async! n1:n1n2n3, raft n1:n1n2n3", "Healthy: goes on serving after the loss of any 1 node.", "shard 1")]
    public void Where_acknowledged_writes_may_be_lost_the_sentence_says_so(string shards, string sentence, string which) =>
        Assert.Equal(
            new HealthPart(
                "good", $"{sentence} The newest acknowledged writes of a lost node may be lost: mode async in {which}."),
            ClusterHealth.Of(Statuses.Of("n1 n2 n3", shards), []));

    [Fact]
    public void Nothing_is_green_above_a_list_of_problems() => Assert.Equal(
        new HealthPart("warning", "Needs attention, but survives the loss of any 1 node."),
        ClusterHealth.Of(
            Statuses.Of("n1 n2 n3", "raft n1:n1n2n3"), [new StatusProblem(StatusProblem.Warning, "The disk is nearly full.")]));
}
