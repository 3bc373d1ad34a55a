using Flotilla.Cli.Scaling;

namespace Flotilla.Cli.Tests.Scaling;

/// <summary>Which size the scaling rules choose for a given state of the cluster.</summary>
public sealed class Deciding
{
    private const long Now = 10_000_000;

    private static readonly ScaleRules Rules = new()
    {
        MinNodes = 3,
        MaxNodes = 5,
        Requests = 1000,
        For = TimeSpan.FromSeconds(30),
        CoolDown = TimeSpan.FromMinutes(1),
    };

    [Theory]
    [InlineData(2900, 3, "The load suits 3 nodes.")]
    [InlineData(3100, 4, "at least 3100 requests a second for 30s")]
    [InlineData(4800, 5, "4800")]
    [InlineData(9000, 5, "9000")]
    public void More_requests_call_for_more_nodes_at_once(double requests, int nodes, string why)
    {
        var decision = ScaleDecision.Of(Cluster(3, 3, requests), Rules);
        Assert.Equal(nodes == 3 ? null : new ScaleWish(nodes, nodes), decision.Wish);
        Assert.Contains(why, decision.Why, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(3100, 5)] // Four nodes could carry the load, but without spare capacity.
    [InlineData(2400, 4)]
    [InlineData(1800, 3)]
    [InlineData(0, 3)]
    public void Fewer_requests_call_for_fewer_nodes_only_with_spare_capacity(double requests, int nodes) =>
        Assert.Equal(nodes == 5 ? null : new ScaleWish(nodes, nodes), ScaleDecision.Of(Cluster(5, 5, requests), Rules).Wish);

    [Fact]
    public void One_quiet_or_busy_stretch_is_not_enough()
    {
        Assert.Null(ScaleDecision.Of(Cluster(3, 3, 5000, 2000, 5000), Rules).Wish);
        Assert.Null(ScaleDecision.Of(Cluster(5, 5, 100, 4000, 100), Rules).Wish);
        var young = Cluster(3, 3) with { Load = [new(5000), new(5000)] };
        Assert.Equal("The load has not been measured for 30s yet.", ScaleDecision.Of(young, Rules).Why);
    }

    [Fact]
    public void Every_measure_counts()
    {
        var rules = Rules with { Requests = null, P99 = TimeSpan.FromMilliseconds(50), Memory = 0.5, Disk = 0.5, Keys = 100 };
        Assert.Equal(4, Of(new(0, P99: TimeSpan.FromMilliseconds(51))));
        Assert.Equal(5, Of(new(0, MemoryUsed: 80, MemoryBudget: 100)));
        Assert.Equal(4, Of(new(0, Keys: 301)));
        Assert.Equal(4, Of(new(0, DiskShare: 0.6)));
        Assert.Null(Of(new(0, P99: TimeSpan.FromMilliseconds(50), Keys: 300, MemoryUsed: 50, MemoryBudget: 100)));

        int? Of(LoadInfo load) => ScaleDecision.Of(Cluster(3, 3) with { Load = [load, load, load] }, rules).Wish?.Nodes;
    }

    [Fact]
    public void After_a_change_the_next_one_waits()
    {
        var changed = Cluster(3, 3, 5000) with { LastChangeMs = Now - 59_000 };
        Assert.Equal(
            "5 nodes would suit the load, but the cluster has just changed: waiting until 02:46:41 UTC.",
            ScaleDecision.Of(changed, Rules).Why);
        Assert.Null(ScaleDecision.Of(changed, Rules).Wish);
        Assert.Equal(new ScaleWish(5, 5), ScaleDecision.Of(changed with { LastChangeMs = Now - 60_000 }, Rules).Wish);
    }

    [Theory]
    [InlineData(5, 3, 5000, 5)] // Nodes have joined, so shards are added.
    [InlineData(5, 4, 5000, 5)]
    [InlineData(5, 4, 1000, 3)] // A shard was removed, so its node is removed.
    [InlineData(5, 3, 1000, 3)]
    [InlineData(4, 3, 5000, 4)] // The fifth node is added after the cool-down.
    public void What_is_begun_is_finished_without_a_pause_as_the_load_says(int nodes, int shards, double requests, int wished)
    {
        var begun = Cluster(nodes, shards, requests) with { LastChangeMs = Now - 10_000 };
        Assert.Equal(new ScaleWish(wished, wished), ScaleDecision.Of(begun, Rules).Wish);
    }

    [Fact]
    public void Nothing_is_begun_while_something_is_amiss_or_unfinished()
    {
        var busy = Cluster(3, 3, 5000);
        Assert.NotNull(ScaleDecision.Of(busy, Rules).Wish);
        Refuses(busy with { Nodes = [busy.Nodes[0], busy.Nodes[1] with { IsAlive = false }, busy.Nodes[2]] }, "n2 does not answer");
        Refuses(busy with { Nodes = [busy.Nodes[0], busy.Nodes[1] with { IsDiskLow = true }, busy.Nodes[2]] }, "disk of n2");
        Refuses(busy with { Shards = [new(1), new(2) { HasLeader = false }, new(3)] }, "Shard 2 has no leader");
        Refuses(busy with { Shards = [new(1), new(2) { IsSwitching = true }, new(3)] }, "Shard 2 is switching its mode");
        Refuses(busy with { Shards = [new(1), new(2) { IsChanging = true }, new(3)] }, "still moving");
        Refuses(busy with { IsMoving = true }, "still moving");
        Refuses(busy with { IsMoving = true, IsPaused = true }, "paused");
        Refuses(busy with { LastChangeMs = Now - 1000 }, "still moving");
        Refuses(busy with { Nodes = [], Shards = [] }, "No shard is known yet");
        Refuses(Cluster(3, 7, 5000), "remove-shard, or use flotilla autoscale --shards-per-node 3");

        static void Refuses(ClusterInfo info, string why)
        {
            var decision = ScaleDecision.Of(info, Rules);
            Assert.Null(decision.Wish);
            Assert.Contains(why, decision.Why, StringComparison.Ordinal);
        }
    }

    [Fact]
    public void The_bounds_hold_whatever_the_load()
    {
        Assert.Equal(
            "5 nodes are as many as --max-nodes allows, but --requests-per-node would need more.",
            ScaleDecision.Of(Cluster(5, 5, 9000), Rules).Why);
        Assert.Equal(new ScaleWish(5, 5), ScaleDecision.Of(Cluster(6, 6, 9000), Rules).Wish);
        Assert.Equal(new ScaleWish(3, 3), ScaleDecision.Of(Cluster(2, 3, 0), Rules).Wish);
    }

    [Fact]
    public void Steps_start_nodes_before_their_shards_and_end_them_behind()
    {
        Assert.Equal(new ScaleStep.StartNodes(5), ScaleStep.Next(Cluster(4, 3), new(5, 5)));
        var add = Assert.IsType<ScaleStep.AddShard>(ScaleStep.Next(Cluster(5, 3), new(5, 5)));
        Assert.Equal((8, "n4"), (add.Number, add.At.Name));
        Assert.Equal(new ScaleStep.RemoveShard(5), ScaleStep.Next(Cluster(5, 5), new(3, 3)));
        var end = Assert.IsType<ScaleStep.EndNode>(ScaleStep.Next(Cluster(10, 3), new(3, 3)));
        Assert.Equal(("n10", 9), (end.Node.Name, end.Left));
        Assert.Null(ScaleStep.Next(Cluster(5, 5), new(5, 5)));
    }

    [Fact]
    public void A_new_node_gets_its_second_shard_although_old_nodes_lead_less_than_it()
    {
        var info = Cluster(4, 7) with
        {
            Nodes = [new("n1", null, 6, 7), new("n2", null, 0, 7), new("n3", null, 0, 6), new("n4", null, 1, 1)],
        };
        Assert.Equal("n4", Assert.IsType<ScaleStep.AddShard>(ScaleStep.Next(info, new(4, 8))).At.Name);
    }

    [Fact]
    public void There_are_never_fewer_nodes_than_a_shard_has_replicas()
    {
        var rules = Rules with { MinNodes = 1 };
        Assert.Equal(
            "Fewer nodes would do, but each shard has 3 replicas.",
            ScaleDecision.Of(WithVoters(Cluster(3, 3, 0), "n1", "n2", "n3"), rules).Why);
        Assert.Equal(new ScaleWish(3, 3), ScaleDecision.Of(WithVoters(Cluster(5, 5, 0), "n1", "n2", "n3"), rules).Wish);
        Assert.Equal(new ScaleWish(1, 1), ScaleDecision.Of(WithVoters(Cluster(3, 3, 0), "n1"), rules).Wish);

        // A removed node can't take the replicas that the last node gives back.
        var four = WithVoters(Cluster(4, 4, 0), "n1", "n3", "n4");
        four = four with { Nodes = [.. four.Nodes.Select(static node => node with { IsDrained = node.Name == "n2" })] };
        Assert.Null(ScaleDecision.Of(four, rules).Wish);
    }

    [Fact]
    public void No_node_goes_while_a_shard_lacks_a_replica_and_more_may_come()
    {
        var quiet = WithVoters(Cluster(5, 3, 0), "n1", "n2", "n5");
        var thin = quiet with { Shards = [quiet.Shards[0] with { Voters = ["n1", "n2"] }, .. quiet.Shards.Skip(1)] };
        Assert.NotNull(ScaleDecision.Of(quiet, Rules).Wish);
        var decision = ScaleDecision.Of(thin, Rules);
        Assert.Null(decision.Wish);
        Assert.StartsWith("Shard 1 has 2 replicas, and others have 3", decision.Why, StringComparison.Ordinal);
        Assert.Equal(new ScaleWish(5, 5), ScaleDecision.Of(thin with { Load = Cluster(5, 3, 5000).Load }, Rules).Wish);
    }

    [Fact]
    public void The_newest_node_is_removed_and_ended_whether_it_has_replicas_or_not()
    {
        var info = WithVoters(Cluster(4, 3), "n1", "n2", "n3");
        var last = info.Nodes[3];
        Assert.Equal(new ScaleStep.EndNode(last, 3), ScaleStep.Next(info, new(3, 3)));
        info = info with { Shards = [info.Shards[0], .. WithVoters(info, "n1", "n2", "n4").Shards.Skip(1)] };
        Assert.Equal(new ScaleStep.EndNode(last, 3), ScaleStep.Next(info, new(3, 3)));
    }

    [Fact]
    public void What_an_operator_adds_or_removes_stays_for_the_cool_down()
    {
        var added = Cluster(4, 3, 0) with { LastCameMs = Now - 59_000 };
        Assert.Equal(
            "3 nodes would suit the load, but the cluster has just changed: waiting until 02:46:41 UTC.",
            ScaleDecision.Of(added, Rules).Why);
        Assert.Equal(new ScaleWish(3, 3), ScaleDecision.Of(added with { LastCameMs = Now - 60_000 }, Rules).Wish);
        var removed = Cluster(3, 2, 0) with { LastWentMs = Now - 59_000 };
        Assert.Equal(
            "Not every node has its shards, but the cluster has just changed: waiting until 02:46:41 UTC.",
            ScaleDecision.Of(removed, Rules).Why);
        Assert.Equal(new ScaleWish(3, 3), ScaleDecision.Of(removed with { LastWentMs = Now - 60_000 }, Rules).Wish);
    }

    [Fact]
    public void A_shard_is_not_born_at_a_node_that_was_removed()
    {
        var info = Cluster(5, 3);
        info = info with { Nodes = [.. info.Nodes.Select(static node => node with { IsDrained = node.Name == "n4" })] };
        Assert.Equal("n5", Assert.IsType<ScaleStep.AddShard>(ScaleStep.Next(info, new(5, 5))).At.Name);
    }

    [Theory]
    [InlineData(5, 5, 10, 4)] // Only one node is removed at a time, however fast the answers are.
    [InlineData(5, 4, 10, 4)]
    [InlineData(4, 4, 10, 3)]
    [InlineData(5, 5, 40, null)]
    [InlineData(4, 4, 60, 5)]
    public void Latency_adds_and_removes_one_node(int nodes, int shards, int ms, int? wished)
    {
        var rules = Rules with { Requests = null, P99 = TimeSpan.FromMilliseconds(50) };
        LoadInfo load = new(0, P99: TimeSpan.FromMilliseconds(ms));
        Assert.Equal(wished, ScaleDecision.Of(Cluster(nodes, shards) with { Load = [load, load, load] }, rules).Wish?.Nodes);
    }

    private static ClusterInfo WithVoters(ClusterInfo info, params string[] voters) =>
        info with { Shards = [.. info.Shards.Select(shard => shard with { Voters = voters })] };

    private static ClusterInfo Cluster(int nodes, int shards, params double[] requests) => new(
        Now,
        [.. Enumerable.Range(1, nodes).Select(i => new NodeInfo($"n{i}", null, i <= shards ? 1 : 0, i <= shards ? 3 : 0))],
        [.. Enumerable.Range(1, shards).Select(static i => new ShardInfo(i))],
        NextShard: 8,
        [.. (requests.Length == 1 ? [requests[0], requests[0], requests[0]] : requests).Select(static rate => new LoadInfo(rate))]);
}
