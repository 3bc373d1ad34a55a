using Flotilla.Cli.Scaling;
using Flotilla.Server.Console;

namespace Flotilla.Cli.Tests.Scaling;

/// <summary>What the scaling rules read from a cluster's report.</summary>
public sealed class Reading
{
    private const long Now = 1_000_000;

    private static readonly NodePart[] Three = [Node("n1", 2), Node("n2", 2), Node("n3", 2)];

    private readonly Dictionary<string, double?[]> _total = Series(1, 1);

    [Fact]
    public void A_dead_node_counts_only_if_it_has_replicas()
    {
        var info = Describe(Report([.. Three, Node("n4", 0) with { Alive = false }, Node("n5", 1) with { Alive = false }]));
        Assert.Equal(["n1", "n2", "n3", "n5"], info.Nodes.Select(static node => node.Name));
        Assert.False(info.Nodes[3].IsAlive);
        Assert.Equal((3, "127.0.0.1:50051"), (info.Replicas, info.JoinAddress.ToString()));
    }

    [Fact]
    public void A_node_that_was_removed_from_all_its_shards_is_drained_and_one_without_any_so_far_is_not()
    {
        var report = Report([.. Three, Node("n4", 0), Node("n5", 0)]) with
        {
            Replicas = [Removed("n1"), Removed("n4")],
        };
        Assert.Equal(["n4"], Describe(report).Nodes.Where(static node => node.IsDrained).Select(static node => node.Name));
    }

    [Fact]
    public void What_came_and_what_went_are_told_apart()
    {
        var calm = Describe(Report(Three));
        Assert.Equal((0, 0, 0), (calm.LastCameMs, calm.LastWentMs, calm.LastChangeMs));
        var info = Describe(Report(Three) with
        {
            Timeline =
            [
                Incident(100, "shard", 2, null), // This shard exists.
                Incident(200, "shard", 3, null), // This shard does not exist.
                Incident(300, "member", 1, "n4"), // This node does not exist.
                Incident(400, "member", 1, "n2"), // This node got a replica.
                Incident(500, "scale", null, null),
            ],
        });
        Assert.Equal((100, 300, 400), (info.LastCameMs, info.LastWentMs, info.LastChangeMs));
        Assert.Equal(Now, Describe(Report([.. Three, Node("n9", 0)])).LastCameMs); // The node has not reported anything yet.
        Assert.Equal(990_000, Describe(Report([.. Three, Node("n4", 0)])).LastCameMs);
    }

    [Fact]
    public void Requests_that_the_load_keeps_from_an_answer_count_as_load()
    {
        var report = Report(Three);
        Assert.Equal([2.0], Describe(report).Load.Select(static load => load.Requests)); // Nodes of earlier releases count only answers.
        _total["excess"] = [450, null];
        Assert.Equal([452.0], Describe(report).Load.Select(static load => load.Requests));
    }

    [Fact]
    public void An_unknown_number_of_records_is_not_0()
    {
        var report = Report(Three);
        _total["keys"] = [null, 1];
        Assert.Null(Assert.Single(Describe(report).Load).Keys);
    }

    private static ClusterInfo Describe(ReportSection report) => new ReportReader(report).Describe();

    private static ReplicaPart Removed(string node) => new(1, node, "removed", 0, 0, 0, 0, 0, 0, 0, 0, 0, []);

    private static IncidentPart Incident(long time, string kind, int? shard, string? node) => new("", time, kind, "", "", shard, node, 0);

    private static NodePart Node(string name, int replicas) =>
        new(name, null, $"127.0.0.1:5005{name[1..]}", Alive: true, Release: null, Leads: 0, replicas);

    private ReportSection Report(NodePart[] nodes) => new(
        Now,
        new(new("ok", ""), [], nodes, [Shard(1), Shard(2)], []),
        NextShard: 4,
        IsPaused: false,
        new(Version: 1, []),
        Replicas: [],
        new(Now, Total: null!, new Dictionary<string, SamplePart>(StringComparer.Ordinal), NodesInTotal: nodes.Length),
        new(
            From: 980_000,
            Step: 10_000,
            _total,
            new Dictionary<string, IReadOnlyDictionary<string, double?[]>>(StringComparer.Ordinal)
            {
                ["n1"] = Series(1, 1),
                ["n2"] = Series(1, 1),
                ["n3"] = Series(1, 1),
                ["n4"] = Series(null, 1),
            }),
        Timeline: []);

    private static ShardPart Shard(int number) =>
        new(number, "active", "raft", IsOpen: false, "n1", Term: 1, ["n1", "n2", "n3"], [], [], Slots: 0, Spare: 0);

    private static Dictionary<string, double?[]> Series(params double?[] values)
    {
        string[] fields = ["reads", "writes", "readP99", "writeP99", "keys", "memoryUsed", "memoryBudget"];
        return fields.ToDictionary(static field => field, _ => values, StringComparer.Ordinal);
    }
}
