using Flotilla.Contracts.Http;
using Flotilla.Server.Stopping;

namespace Flotilla.Server.Tests;

/// <summary>States of a shard that last too briefly for a story of <c>ok-to-stop</c>.</summary>
public sealed class StopRuleTests
{
    private static readonly string[] Voters = ["n1", "n2", "n3"];

    [Theory]
    [InlineData(false, null)]
    [InlineData(true, "it is changing its voters")]
    public void No_voter_may_stop_while_a_shard_needs_two_majorities(bool isJoint, string? reason)
    {
        var shard = new ShardDocument(1, "active", "raft", "n1", 1, Voters, [], [], 16384, [], "1");
        var follower = new ReplicaDocument(1, "follower", 1, "n1", 9, 9, 9, 0, Voters, [], Admitted: true, 0, 0);
        var leader = follower with { Role = "leader", JointConsensus = isJoint ? true : null };
        var answers = Voters.ToDictionary(
            static node => node, node => new RaftStatusDocument(node, [node == "n1" ? leader : follower]), StringComparer.Ordinal);

        Assert.Equal(reason, new StopRule(["n2"], answers).RiskOf(shard, answers)?.Reason);
    }

    [Theory]
    [InlineData("n1", false)]
    [InlineData("n1 n3", true)]
    [InlineData("n1 n2 n3", false)]
    public void The_last_voter_with_free_disk_space_may_not_stop(string nearlyFull, bool isAtRisk)
    {
        var shard = new ShardDocument(1, "active", "raft", "n2", 1, Voters, [], [], 16384, [], "1");
        var replica = new ReplicaDocument(1, "follower", 1, "n2", 9, 9, 9, 0, Voters, [], Admitted: true, 0, 0);
        var answers = Voters.ToDictionary(static node => node, StatusOf, StringComparer.Ordinal);

        Assert.Equal(isAtRisk, new StopRule(["n2"], answers).RiskOf(shard, answers) is not null);

        RaftStatusDocument StatusOf(string node) => new(node, [replica])
        {
            Problems = nearlyFull.Split(' ').Contains(node, StringComparer.Ordinal)
                ? [new(StatusProblem.Warning, "nearly full") { Kind = StatusKinds.DiskNearlyFull, Node = node }]
                : null,
        };
    }
}
