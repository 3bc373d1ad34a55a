using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Drivers.Placement;
using static Flotilla.Shards.Tests.Placement.Fleets;

namespace Flotilla.Shards.Tests.Placement;

/// <summary>A node's zone is the first letter of its name. Names that begin with x have none.</summary>
[Trait("Hazard", "97")]
public sealed class PlacementRuleTests
{
    [Theory]
    [InlineData("x1 x2 x3 x4", "x1 x2", "x1 x2 x3", "Missing: x4")]
    [InlineData("x1 x2", "x1 x2", "", null)]
    [InlineData("x1 x2 x3 x4", "x1 x2 x3", "x1 x2 x3", null)]
    [InlineData("a1 a2 b1 c1", "a1 b1", "c1", "Missing: c1")]
    [InlineData("a1 a2 b1 c1", "a1 a2 b1", "a2 c1", "Zone: c1 for a2")]
    [InlineData("a1 a2 b1 c1", "a1 b1 c1", "a1", "Balance: a2 for a1")]
    [InlineData("a1 a2 b1 c1", "a1 b1 c1", "", null)]
    [InlineData("a1 b1 c1 x1", "a1 b1 c1", "a1 b1 c1", null)]
    public void The_step_of_a_healthy_shard(string nodes, string voters, string others, string? step) =>
        Assert.Equal(step, Next(Shard(1, voters), Nodes(nodes), Shard(2, others)));

    [Fact]
    public void A_voter_that_is_gone_is_replaced_only_within_its_zone_and_a_silent_one_not_at_all()
    {
        var silent = Shard(1, "a1 b1 c1") with { Silent = Ids("a1") };
        Assert.Null(Next(silent, Nodes("a1 a2 b1 b2 c1"), Shard(2, "a1 b1 c1")));
        Assert.Equal("Gone: a2 for a1", Next(silent with { Gone = Ids("a1") }, Nodes("a1 a2 b1 b2 c1")));
        Assert.Null(Next(silent with { Gone = Ids("a1") }, Nodes("a1 b1 b2 c1")));
        Assert.Null(Next(Shard(1, "x1 x2 x3") with { Silent = Ids("x1"), Gone = Ids("x1") }, Nodes("x1 x2 x3 a1")));
    }

    [Fact]
    public void An_operator_overrides_zones() =>
        Assert.Equal("Drained: b2 for a1", Next(Shard(1, "a1 b1 c1") with { Drained = Ids("a1") }, Nodes("a1 b1 b2 c1")));

    [Fact]
    public void A_shard_has_one_swap_at_a_time() =>
        Assert.Null(Next(Shard(1, "a1 a2 a3") with { Learners = Ids("b1") }, Nodes("a1 a2 a3 b1 c1")));

    [Fact]
    public void A_dead_learner_that_an_operator_has_added_holds_nothing_up()
    {
        var shard = Shard(1, "a1 a2 a3") with { Learners = Ids("a4"), Silent = Ids("a4"), Gone = Ids("a4") };
        Assert.Equal("Drained: a5 for a1", Next(shard with { Drained = Ids("a1") }, Nodes("a1 a2 a3 a4 a5")));
        Assert.Equal("Missing: a5", Next(shard with { Voters = Ids("a1 a2") }, Nodes("a1 a2 a4 a5")));
    }

    [Fact]
    public void A_node_gets_only_what_fits_and_relieves_a_crowded_one_only_with_spare_capacity()
    {
        var nodes = Nodes("a1 a2 a3 a4");
        Assert.Null(Next(Shard(1, "a1 a2") with { Bytes = 100 }, [.. nodes.Select(static node => node with { UsableSpace = 99 })]));
        var shard = Shard(1, "a1 a2 a3") with { Bytes = 100 };
        nodes[0] = nodes[0] with { IsCrowded = true };
        Assert.Equal("Crowded: a4 for a1", Next(shard, nodes));
        nodes[3] = nodes[3] with { SpareBytes = 100 };
        Assert.Null(Next(shard, nodes));
    }

    [Fact]
    public void A_removed_data_directory_is_left_out_and_a_new_one_of_the_same_node_is_not()
    {
        var nodes = Nodes("x1 x2 x3");
        var shard = Shard(1, "x1 x2") with { Removed = [new RemovedMember(nodes[2].Id, nodes[2].Directory)] };
        Assert.Null(Next(shard, nodes));
        Assert.Equal("Missing: x3", Next(shard, [nodes[0], nodes[1], nodes[2] with { Directory = new Incarnation(2) }]));

        // A node that is in no shard any more is drained for all. If it is still in one, the operator has meant only the first.
        Assert.Null(Next(Shard(2, "x1 x2"), nodes, shard));
        Assert.Equal("Missing: x3", Next(Shard(2, "x1 x2"), nodes, shard, Shard(3, "x3")));
    }

    [Theory, Slow, InlineData(9, 27), InlineData(1000, 3000)]
    public void Leaders_that_decide_on_old_counts_heal_and_balance_and_come_to_rest(int nodeCount, int shardCount)
    {
        var random = new Random(1);
        var nodes = Nodes(string.Join(' ', Enumerable.Range(0, nodeCount).Select(static i => $"{"abc"[i % 3]}{i}")));
        var gone = nodes[..(1 + (nodeCount / 50))].Select(static node => node.Id).ToHashSet();
        nodes = [.. nodes.Select(node => node with { TakesReplicas = !gone.Contains(node.Id) })];

        // At first a third of the nodes has nothing, and nobody has minded the zones.
        var shards = Enumerable.Range(1, shardCount).Select(number => Shard(number, "") with
        {
            Voters = [.. random.GetItems(nodes[..(2 * nodeCount / 3)], 30).Select(static node => node.Id).Distinct().Take(3)],
        }).ToArray();
        var (moves, rounds, old) = (0, 0, FleetOf(nodes, shards));
        for (var quietRounds = 0; quietRounds < 2; rounds++)
        {
            var (present, granted, isQuiet) = (FleetOf(nodes, shards), new HashSet<NodeId>(), true);
            foreach (var i in Enumerable.Range(0, shardCount).OrderBy(_ => random.Next()))
            {
                NodeId[] lost = [.. shards[i].Voters.Where(gone.Contains)];
                var step = PlacementRule.Next(shards[i] with { Silent = lost, Gone = lost }, old);
                isQuiet &= step is null;

                // A target grants one copy at a time, and none if it has more replicas than the leader believes.
                if (step is not null && present.CountOf(step.To) <= old.CountOf(step.To) && granted.Add(step.To))
                {
                    var before = ZonesOf(shards[i]);
                    shards[i] = shards[i] with { Voters = [.. shards[i].Voters.Except([step.From]), step.To] };
                    Assert.True(ZonesOf(shards[i]) >= before);
                    moves++;
                }
            }

            (old, quietRounds) = (present, isQuiet ? quietRounds + 1 : 0);
            Assert.True(rounds < 1000, "the moves do not end");
        }

        Assert.All(shards, shard => Assert.Equal((3, 3, 0), (shard.Voters.Count, ZonesOf(shard), shard.Voters.Count(gone.Contains))));
        Assert.All(
            nodes.Where(static node => node.TakesReplicas)
                .GroupBy(static node => node.Zone, node => old.CountOf(node.Id), StringComparer.Ordinal),
            static counts => Assert.InRange(counts.Max() - counts.Min(), 0, 1));
        Assert.InRange(moves, shardCount, 2 * shardCount);
    }

    private static int ZonesOf(ShardMembership shard) => shard.Voters.DistinctBy(static voter => voter.Value[0]).Count();
}
