using Flotilla.Cli.Scaling;

namespace Flotilla.Cli.Tests.Scaling;

/// <summary>What the scaling rules read from a cluster's report.</summary>
public sealed class Reading
{
    private const long Now = 1_000_000;

    private static readonly ReportDocument.NodePart[] Three = [Node("n1", 2), Node("n2", 2), Node("n3", 2)];

    [Fact]
    public void A_dead_node_counts_only_if_it_has_replicas()
    {
        var look = Report([.. Three, Node("n4", 0) with { Alive = false }, Node("n5", 1) with { Alive = false }]).Look();
        Assert.Equal(["n1", "n2", "n3", "n5"], look.Nodes.Select(static node => node.Name));
        Assert.False(look.Nodes[3].IsAlive);
        Assert.Equal((3, "127.0.0.1:50051"), (look.Replicas, look.JoinAddress.ToString()));
    }

    [Fact]
    public void A_node_that_was_removed_from_all_its_shards_is_drained_and_one_without_any_so_far_is_not()
    {
        var report = Report([.. Three, Node("n4", 0), Node("n5", 0)]) with
        {
            Replicas = [new("n1", "removed"), new("n4", "removed")],
        };
        Assert.Equal(["n4"], report.Look().Nodes.Where(static node => node.IsDrained).Select(static node => node.Name));
    }

    [Fact]
    public void What_came_and_what_went_are_told_apart()
    {
        var calm = Report(Three).Look();
        Assert.Equal((0, 0, 0), (calm.LastCameMs, calm.LastWentMs, calm.LastChangeMs));
        var look = (Report(Three) with
        {
            Timeline =
            [
                new(100, "shard", 2, null), // This shard exists.
                new(200, "shard", 3, null), // This shard does not exist.
                new(300, "member", 1, "n4"), // This node does not exist.
                new(400, "member", 1, "n2"), // This node got a replica.
                new(500, "scale", null, null),
            ],
        }).Look();
        Assert.Equal((100, 300, 400), (look.LastCameMs, look.LastWentMs, look.LastChangeMs));
        Assert.Equal(Now, Report([.. Three, Node("n9", 0)]).Look().LastCameMs); // The node has not reported anything yet.
        Assert.Equal(990_000, Report([.. Three, Node("n4", 0)]).Look().LastCameMs);
    }

    [Fact]
    public void Requests_that_the_load_keeps_from_an_answer_count_as_load()
    {
        var report = Report(Three);
        Assert.Equal([2.0], report.Look().Load.Select(static load => load.Requests)); // Nodes of earlier releases count only answers.
        report.Past.Total["excess"] = [450, null];
        Assert.Equal([452.0], report.Look().Load.Select(static load => load.Requests));
    }

    [Fact]
    public void An_unknown_number_of_records_is_not_0()
    {
        var report = Report(Three);
        report.Past.Total["keys"] = [null, 1];
        Assert.Null(Assert.Single(report.Look().Load).Keys);
    }

    private static ReportDocument.NodePart Node(string name, int replicas) =>
        new(name, null, $"127.0.0.1:5005{name[1..]}", Alive: true, Leads: 0, replicas);

    private static ReportDocument Report(ReportDocument.NodePart[] nodes) => new(
        Now,
        new(nodes, [Shard(1), Shard(2)], []),
        NextShard: 4,
        IsPaused: false,
        Replicas: [],
        new(new Dictionary<string, ReportDocument.SamplePart>(StringComparer.Ordinal)),
        new(
            From: 980_000,
            Step: 10_000,
            Series(1, 1),
            new(StringComparer.Ordinal)
            {
                ["n1"] = Series(1, 1),
                ["n2"] = Series(1, 1),
                ["n3"] = Series(1, 1),
                ["n4"] = Series(null, 1),
            }),
        Timeline: []);

    private static ReportDocument.ShardPart Shard(int number) =>
        new(number, "active", "raft", IsOpen: false, "n1", ["n1", "n2", "n3"], []);

    private static Dictionary<string, double?[]> Series(params double?[] values)
    {
        string[] fields = ["reads", "writes", "readP99", "writeP99", "keys", "memoryUsed", "memoryBudget"];
        return fields.ToDictionary(static field => field, _ => values, StringComparer.Ordinal);
    }
}
