using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Node.Operations.Meters;
using Flotilla.Raft;
using Flotilla.Server.Console;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Topology;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Server.Tests.Console;

public sealed class ConsoleSectionsTests
{
    private static readonly CallTimes Ten = Times(10, 1000);

    [Fact]
    public void Totals_count_each_call_and_each_record_once_and_routers_clients_too()
    {
        var numbers = ConsoleSections.Numbers(
            Shards(1),
            [
                Node("n1", 100, served: 30),
                Node("n2", 100, served: 10),
                Router(Times(30, 200_000)),
                Node("n3", 100, served: 10) with { AgeMs = 9000 },
            ],
            7);
        Assert.Equal("n1 n2", string.Join(' ', numbers.Nodes.Keys));
        Assert.Equal(
            (40, 0, 100L, 1000L),
            ((int)numbers.Total.Writes, (int)numbers.Total.Reads, numbers.Total.Keys, numbers.Total.Bytes));
        Assert.Equal(CallTimes.EndOf(CallTimes.BucketOf(200_000)), numbers.Total.WriteP50);
        Assert.Equal(CallTimes.EndOf(CallTimes.BucketOf(1000)), numbers.Nodes["n1"].WriteP50);
    }

    [Fact]
    public void The_past_has_a_gap_where_a_node_was_not_there()
    {
        var n1 = Node("n1", 10, 0);
        var n2 = Node("n2", 10, 0);
        n1 = n1 with { Report = n1.Report with { Past = [Past(1000, 20), Past(1010, 40), Past(1020, 0)] } };
        n2 = n2 with { Report = n2.Report with { Past = [Past(1010, 10)] } };
        var past = ConsoleSections.Past(Shards(1), [n1, n2], 1_030_500);
        Assert.Equal((1_000_000, 10_000), (past.From, past.Step));
        Assert.Equal([2.0, 4, 0], past.Nodes["n1"]["writes"]);
        Assert.Equal([null, 1.0, null], past.Nodes["n2"]["writes"]);
        Assert.Equal([2.0, 5, 0], past.Total["writes"]);
    }

    [Fact]
    public void Silent_nodes_do_not_take_records_out_of_the_sum()
    {
        var (n1, n2, n3) = (Node("n1", 100, 0), Node("n2", 100, 0), Node("n3", 100, 0));
        n1 = n1 with { Report = n1.Report with { Past = [Held(1000), Held(1010), Held(1020)] } };
        n2 = n2 with { AgeMs = 9000, Report = n2.Report with { Past = [Held(1000), Held(1010)] } };
        n3 = n3 with { AgeMs = 9000, Report = n3.Report with { Past = [Held(1000)] } };
        Assert.Equal([100.0, 100, 100], ConsoleSections.Past(Shards(1), [n1, n2, n3], 1_030_500).Total["keys"]);
        Assert.Equal(100, ConsoleSections.Numbers(Shards(1), [n1, n2, n3], 7).Total.Keys);

        static NodeSample Held(long time) => new(time, 10) { Keys = 100 };
    }

    [Fact]
    public void The_number_of_records_is_unknown_while_all_replicas_of_a_shard_are_silent()
    {
        var n1 = Node("n1", 100, 0);
        var n2 = Node("n2", 50, 0, shard: 2);
        n1 = n1 with { Report = n1.Report with { Past = [Past(1000, 0) with { Keys = 100 }, Past(1010, 0) with { Keys = 100 }] } };
        n2 = n2 with { Report = n2.Report with { Past = [Past(1000, 0) with { Keys = 50 }] } };
        Assert.Equal([150.0, null], ConsoleSections.Past(Shards(1, 2), [n1, n2], 1_020_500).Total["keys"]);
        Assert.Equal(150, ConsoleSections.Numbers(Shards(1, 2), [n1, n2], 7).Total.Keys);
        Assert.Null(ConsoleSections.Numbers(Shards(1, 2), [n1, n2 with { AgeMs = 9000 }], 7).Total.Keys);
        Assert.Null(ConsoleSections.Numbers(Shards(1, 2), [], 7).Total.Bytes);
    }

    [Theory, InlineData("n1 n2", 2), InlineData("n1 -n2", 1)]
    public void A_node_that_reports_late_stays_in_the_totals_of_memory_and_disk_while_it_is_alive(string nodes, int counted)
    {
        var report = Node("n1", 0, 0).Report with { Latest = Sized(1) with { Seconds = 1, ServedWrites = 5 } };
        ProcessReport[] reports = [Node("n1", 0, 0) with { Report = report }, Node("n2", 0, 0) with { Report = report, AgeMs = 20_000 }];
        var numbers = ConsoleSections.Numbers(Statuses.Of(nodes, "raft n1:n1n2"), reports, 7);
        Assert.Equal(counted, numbers.NodesInTotal);
        Assert.Equal((counted * 100L, counted * 70L), (numbers.Total.MemoryResident, numbers.Total.DiskUsed));
        Assert.Equal(5, numbers.Total.Writes);
    }

    [Theory, InlineData("n1 n2", 200), InlineData("n1 -n2", 100)]
    public void The_samples_that_a_stalled_node_has_skipped_do_not_lower_the_past_totals(string nodes, double last)
    {
        var n1 = Node("n1", 0, 0);
        var n2 = Node("n2", 0, 0);
        n1 = n1 with { Report = n1.Report with { Past = [Sized(1000), Sized(1010), Sized(1020), Sized(1030), Sized(1040), Sized(1050)] } };
        n2 = n2 with { Report = n2.Report with { Past = [Sized(1010), Sized(1040)] } };
        var past = ConsoleSections.Past(Statuses.Of(nodes, "raft n1:n1n2"), [n1, n2], 1_060_500);
        Assert.Equal([100, 200, 200, 200, 200, last], past.Total["memoryResident"]);
        Assert.Equal([null, 100.0, null, null, 100, null], past.Nodes["n2"]["memoryResident"]);
    }

    [Fact]
    public void What_several_nodes_noticed_is_told_once()
    {
        var down = new Incident(5000, IncidentKind.NodeDown, "n3 does not answer any more.") { Node = new NodeId("n3") };
        var leads = new Incident(5200, IncidentKind.Leader, "n1 leads shard 2.")
        {
            Node = new NodeId("n1"),
            Shard = new ShardId(2),
            PauseMs = 190,
        };
        var timeline = ConsoleSections.Timeline(
            [With("n1", leads, down with { TimeMs = 5100 }), With("n2", down, down with { TimeMs = 60_000 })]);
        Assert.Equal(
            [("node-down", 5000L, null), ("leader", 5200, 190L), ("node-down", 60_000, null)],
            timeline.Select(static incident => (incident.Kind, incident.Time, incident.Pause)));
    }

    [Fact]
    public void A_node_that_was_partitioned_is_missing_and_not_those_whom_it_missed()
    {
        var timeline = ConsoleSections.Timeline([With("n1", Down("n2"), Down("n3")), With("n2", Down("n1")), With("n3", Down("n1"))]);
        Assert.Equal("n1", Assert.Single(timeline).Node);

        static Incident Down(string node) => new(5000, IncidentKind.NodeDown, $"{node} does not answer any more.")
        {
            Node = new NodeId(node),
        };
    }

    private static ProcessReport With(string name, params Incident[] incidents)
    {
        var node = Node(name, 0, 0);
        return node with { Report = node.Report with { Incidents = incidents } };
    }

    [Fact]
    public void What_another_node_says_of_itself_is_shown_here_while_it_answers()
    {
        var full = new StatusProblem(StatusProblem.Warning, "the disk of node n2 is nearly full")
        { Kind = StatusKinds.DiskNearlyFull, Node = "n2" };
        var report = Node("n2", 0, 0) with { Report = Node("n2", 0, 0).Report with { Problems = [full] } };
        var cluster = ConsoleSections.Cluster(Statuses.Of("n1 n2 n3", "raft n1:n1n2n3"), [Node("n1", 0, 0), report]);
        Assert.Equal([full with { Text = "The disk of node n2 is nearly full." }], cluster.Warnings);
        Assert.Equal("Needs attention, but survives the loss of any 1 node.", cluster.Health.Sentence);

        // An overloaded node reports late.
        Assert.Single(ConsoleSections.Cluster(Statuses.Of("n1 n2 n3", "raft n1:n1n2n3"), [report with { AgeMs = 5000 }]).Warnings);
        Assert.Empty(ConsoleSections.Cluster(Statuses.Of("n1 n2 n3", "raft n1:n1n2n3"), [report with { AgeMs = 31_000 }]).Warnings);
        var dead = ConsoleSections.Cluster(Statuses.Of("n1 n3", "raft n1:n1n2n3"), [report with { AgeMs = 5000 }]);
        Assert.DoesNotContain(dead.Warnings, static warning => warning.Text.Contains("disk", StringComparison.Ordinal));
    }

    private static CallTimes Times(uint count, long microseconds)
    {
        var buckets = new uint[CallTimes.Buckets];
        buckets[CallTimes.BucketOf(microseconds)] = count;
        return CallTimes.Of(buckets);
    }

    private static NodeSample Past(long time, long writes) => new(time, 10) { ServedWrites = writes };

    private static NodeSample Sized(long time) => new(time, 10) { MemoryResident = 100, DiskUsed = 70 };

    private static ClusterStatus Shards(params int[] numbers)
    {
        var status = Statuses.OneShard("n1", 1);
        return status with { Shards = [.. numbers.Select(number => status.Shards[0] with { Shard = new ShardId(number) })] };
    }

    private static ProcessReport Node(string name, long keys, long served, int shard = 1) => new(
        new NodeId(name), IsRouter: false,
        new NodeReport(
            new NodeSample(1, 1) { Writes = Ten, ServedWrites = served, Keys = keys, Bytes = keys * 10 }, [],
            [new ReplicaSample(new ShardId(shard), Role.Follower, IsRemoved: false) { Keys = keys, Bytes = keys * 10 }], []),
        AgeMs: 0);

    private static ProcessReport Router(CallTimes writes) =>
        new(new NodeId("router"), IsRouter: true, new NodeReport(new NodeSample(1, 1) { Writes = writes }, [], [], []), AgeMs: 0);
}
