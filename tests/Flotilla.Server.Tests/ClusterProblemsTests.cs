using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Server.Http;
using Flotilla.Server.Status;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Tests;

/// <summary>The one list of problems that every page and command shows.</summary>
public sealed class ClusterProblemsTests
{
    // The node that is asked is n1. Each problem: its level, text and command.
    [Theory]
    [InlineData("n1 n2 n3", "raft n1:n1n2n3")]
    [InlineData("n1 n2 n3 -n4", "raft n1:n1n2n3")]
    [InlineData(
        "n1 n2 -n3", "raft n1:n1n2n3",
        "bad: n3 does not answer. Start it again. If it is lost for good, remove it, so that other nodes get its replicas."
            + " $ ./flotilla remove-node n3")]
    [InlineData(
        "n1 -n2 -n3", "raft -:n1n2n3, raft -:n1n2n3",
        "bad: n2 and n3 do not answer n1. Start any node that is down, or repair the network between them. "
            + "Use flotilla recover only if a majority is lost for good.",
        "bad: Shards 1 and 2: no majority of the voters answers, so n1 accepts no writes there until most of n1, n2 and n3 answer.")]
    [InlineData(
        "n1 -n2 -n3", "raft n2:n1n2n3",
        "bad: n2 and n3 do not answer n1. Start any node that is down, or repair the network between them. "
            + "Use flotilla recover only if a majority is lost for good.",
        "bad: Shard 1: no majority of the voters answers, so n1 accepts no writes there until most of n1, n2 and n3 answer.")]
    [InlineData(
        "n1 n2 -n3", "async n1:n1n2n3",
        "bad: n3 does not answer. Start it again. If it is lost for good, remove it, so that other nodes get its replicas. "
            + "In mode async the removal waits for the node, unless you first discard the writes that only it has, "
            + "with flotilla mode raft --force."
            + " $ ./flotilla remove-node n3")]
    [InlineData(
        "n1 n2 -n3 -n4", "raft n1:n1n2n3, raft -:n1n3n4",
        "bad: n3 and n4 do not answer n1. Start any node that is down, or repair the network between them. "
            + "Use flotilla recover only if a majority is lost for good.",
        "bad: Shard 2: no majority of the voters answers, so n1 accepts no writes there until most of n1, n3 and n4 answer.")]
    [InlineData(
        "n1 n2 n3", "raft n1:n1n2n3, raft -:n1n2n3",
        "bad: Shard 2: no leader is known, so n1 accepts no writes there. An election takes about a second.")]
    [InlineData(
        "n1 n2 n3", "quorum! -:n1n2n3",
        "warning: Shard 1: no leader is known to n1, so members and mode can't change; reads and writes still work.")]
    public void Problems_name_what_is_down_and_what_to_do(string nodes, string shards, params string[] expected) =>
        Assert.Equal(expected, Shown(Statuses.Of(nodes, shards)));

    [Theory]
    [InlineData("n1 n2 n3", "raft n1:n1n2n3")]
    [InlineData("n1 n2", "raft n1:n1n2", "Shard 1 has", "survives", "Start another node with --join, and add it.")]
    [InlineData(
        "n1 n2 n5", "raft n1:n1n2, raft n2:n1n2", "Shards 1 and 2 have", "survive",
        "n5 can host another replica. $ ./flotilla add-node n5 10.0.0.5:50051")]
    [InlineData(
        "n1 n2 n3 n4", "raft n1:n1n2n3, raft n2:n2n3", "Shard 2 has", "survives",
        "n4 can host another replica. $ ./flotilla add-node --shard 2 n4 10.0.0.4:50051")]
    public void A_shard_that_lacks_a_copy_is_a_problem_with_the_command_that_makes_one(
        string nodes, string shards, string? has = null, string? survives = null, string? remedy = null)
    {
        var status = Statuses.Of(nodes, shards);
        status = status with
        {
            Replicas = 3,
            Nodes = [.. status.Nodes.Select(static node => node with { Rpc = $"10.0.0.{node.Node.Value![1..]}:50051" })],
        };
        Assert.Equal(
            has is null ? [] : [$"warning: {has} fewer than 3 replicas (--replicas), and so {survives} fewer failures. {remedy}"],
            Shown(status));
    }

    [Fact]
    public void A_copy_that_is_being_made_needs_no_command()
    {
        var status = Statuses.Of("n1 n2 n3", "raft n1:n1n2");
        Assert.Equal(
            ["warning: Shard 1 has fewer than 3 replicas (--replicas), and so survives fewer failures. A new replica is being created."],
            Shown(status with { Replicas = 3, Shards = [status.Shards[0] with { Learners = [new("n3")] }] }));
    }

    [Fact]
    public void A_shard_that_has_just_been_added_lacks_nothing_yet()
    {
        var status = Statuses.Of("n1 n2 n3", "raft n1:n1");
        Assert.Empty(Shown(status with { Replicas = 3, Shards = [status.Shards[0] with { State = "joining" }] }));
    }

    [Fact]
    public void Outages_come_first_then_what_the_process_says_of_itself_and_the_upgrade()
    {
        var status = Statuses.Of("n1 n2 -n3", "raft n1:n1n2n3");
        status = status with
        {
            Problems = [new(StatusProblem.Warning, "the disk is nearly full")],
            Nodes = [.. status.Nodes.Select(static (node, i) => node with { Release = Release.Own with { Name = $"1.{i}" } })],
        };
        Assert.Collection(
            Shown(status),
            static text => Assert.StartsWith("bad: n3 does not answer.", text, StringComparison.Ordinal),
            static text => Assert.Equal("warning: The disk is nearly full.", text),
            static text => Assert.StartsWith("warning: The nodes run different releases.", text, StringComparison.Ordinal));
    }

    [Fact]
    public void What_a_node_knows_of_its_own_outage_comes_before_the_advice_to_recover()
    {
        var status = Statuses.Of("n1 -n2 -n3", "raft -:n1n2n3") with { Problems = [new(StatusProblem.Bad, "its certificate expired")] };
        Assert.Equal("bad: Its certificate expired.", Shown(status).First());
    }

    [Fact]
    public void A_wrong_clock_is_named()
    {
        var status = Statuses.Of("n1 n2 n3", "raft n1:n1n2n3");
        status = status with { Nodes = [.. status.Nodes.Select(static (node, i) => node with { ClockAheadMs = i == 1 ? 3_600_004 : i })] };
        Assert.StartsWith(
            "warning: The clock of n2 is 60 minutes ahead of the others", Assert.Single(Shown(status)), StringComparison.Ordinal);

        // A router has a clock of its own. Here it is the one that is wrong.
        status = status with
        {
            Node = new("router"),
            IsRouter = true,
            Nodes = [.. status.Nodes.Select(static node => node with { ClockAheadMs = 5000 })],
        };
        Assert.StartsWith(
            "warning: The clock of router is 5.0 s behind the others", Assert.Single(Shown(status)), StringComparison.Ordinal);
    }

    [Fact]
    public void Nodes_that_lost_contact_with_each_other_are_a_problem_though_this_process_hears_both()
    {
        var status = Statuses.Of("n1 n2 n3 n4 -n5", "raft n1:n1n2n3");
        var cut = ClusterDocuments.Problems(status, unheard: [("n3", "n2"), ("n2", "n3"), ("n2", "n5"), ("n5", "n2")])
            .Where(static problem => problem.Text.Contains("each other", StringComparison.Ordinal));
        Assert.Equal("n2 and n3 can't reach each other. Repair the network between them.", Assert.Single(cut).Text);
    }

    [Theory]
    [InlineData(StatusKinds.DiskNearlyFull, "any words", true)]
    [InlineData(StatusKinds.SlowDisk, "the disk of node NAME is nearly full", false)]
    public void Full_disks_of_a_majority_are_found_by_kind_and_not_by_text(string kind, string text, bool isOutage)
    {
        var problems = ClusterDocuments.Problems(Statuses.Of("n1 n2 n3", "raft n1:n1n2n3"), [Of("n2"), Of("n3")]);
        Assert.Equal(isOutage, problems.Any(static one => one is { Kind: StatusKinds.MajorityDisksFull, Shard: 1 }));

        StatusProblem Of(string node) => new(StatusProblem.Warning, text.Replace("NAME", node, StringComparison.Ordinal))
        {
            Kind = kind,
            Node = node,
        };
    }

    [Fact]
    public void The_plain_warnings_of_a_status_get_their_kinds_from_its_problems()
    {
        var own = new StatusProblem(StatusProblem.Warning, "any words", "a command") { Kind = StatusKinds.Certificate, Node = "n1" };
        var status = ClusterDocuments.Status(Statuses.Of("n1 n2 -n3", "raft n1:n1n2n3") with { Problems = [own] });
        Assert.Equal(own with { Text = "any words: a command", Command = null }, Assert.Single(ClusterProblems.WarningsOf(status)));
    }

    private static string[] Shown(ClusterStatus status) =>
    [
        .. ClusterDocuments.Problems(status).Select(static problem =>
            $"{problem.Level}: {problem.Text}{(problem.Command is null ? "" : $" $ {problem.Command}")}"),
    ];
}
