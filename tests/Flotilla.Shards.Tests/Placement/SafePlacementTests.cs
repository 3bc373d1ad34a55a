using Flotilla.Raft;
using Flotilla.Shards.Drivers.Placement;
using static Flotilla.Shards.Tests.Placement.Fleets;

namespace Flotilla.Shards.Tests.Placement;

/// <summary>No step of the rule makes a shard less safe, and repair comes first.</summary>
[Trait("Hazard", "106")]
public sealed class SafePlacementTests
{
    [Theory]
    [InlineData("a1 a2 a3 b1", "a1 a2 a3", null)] // a mistyped zone
    [InlineData("a1 a2 a3 b1 b2", "a1 a2 a3", "Zone")] // a second site that has its share of the nodes
    [InlineData("a1 a2 a3 b1 c1", "a1 a2 a3", "Zone")]
    [InlineData("a1 a2 b1 b2 c1 d1", "a1 a2 b1 b2 c1", null)] // five voters that already survive a zone
    [InlineData("a1 a2 a3 b1 b2 c1", "a1 a2 a3 b1 b2", "Zone")]
    [InlineData("a1 A2 b1 c1", "a1 A2 b1", "Zone")]
    [InlineData("a1 a2 b1 A3", "a1 a2 b1", null)]
    public void Voters_move_to_another_zone_only_if_the_shard_gains_by_it(string nodes, string voters, string? reason) =>
        Assert.Equal(reason, Next(Shard(1, voters), Nodes(nodes))?.Split(':')[0]);

    [Fact]
    public void A_zone_step_needs_spare_capacity_and_a_shard_whose_voters_all_answer()
    {
        var shard = Shard(1, "a1 a2 b1") with { Bytes = 100 };
        Assert.Null(Next(shard, Nodes("a1 a2 b1 c1").With("c1", static node => node with { SpareBytes = 100 })));
        Assert.Null(Next(shard with { Silent = Ids("b1") }, Nodes("a1 a2 b1 c1")));
    }

    [Fact]
    public void A_mistyped_zone_is_not_the_first_choice_for_new_copies()
    {
        var nodes = Nodes("a1 a2 a3 a4 b1");
        Assert.Equal("Missing: a4", Next(Shard(1, "a1 a2"), nodes, Shard(2, "a3 b1")));
        Assert.Equal("Gone: a4 for a3", Next(Shard(1, "a1 a2 a3").Without("a3"), nodes.Down("a3"), Shard(2, "b1")));
    }

    [Fact]
    public void The_only_node_of_a_second_zone_is_relieved_and_replaced_like_any_other()
    {
        var shard = Shard(1, "a1 a2 b1");
        var nodes = Nodes("a1 a2 a3 b1");
        Assert.Equal("Crowded: a3 for b1", Next(shard, nodes.With("b1", static node => node with { IsCrowded = true })));
        Assert.Equal("Gone: a3 for b1", Next(shard.Without("b1"), nodes.Down("b1")));
    }

    [Fact]
    public void A_third_zone_is_given_up_only_once_the_shard_writes_without_its_full_voter()
    {
        var shard = Shard(1, "a1 b1 c1");
        var crowded = Nodes("a1 a2 b1 c1").With("c1", static node => node with { IsCrowded = true });
        var full = crowded.With("c1", static node => node with { IsFull = true });
        Assert.Null(Next(shard, crowded));
        Assert.Equal("Full: a2 for c1", Next(shard with { Impaired = Ids("c1") }, full));
        Assert.Null(Next(shard with { Impaired = Ids("b1 c1") }, full));
        Assert.Equal(0, (shard with { Impaired = Ids("c1") }).SpareVotes);
    }

    [Fact]
    public void A_voter_that_is_gone_is_replaced_before_a_drained_one_and_before_a_zone_step()
    {
        var shard = Shard(1, "a1 a2 a3").Without("a3") with { Drained = Ids("a1") };
        Assert.Equal("Gone: a4 for a3", Next(shard, Nodes("a1 a2 a3 a4").Down("a3")));
        Assert.Equal("Gone: c1 for b1", Next(Shard(1, "a1 a2 b1").Without("b1"), Nodes("a1 a2 b1 c1").Down("b1")));
    }

    [Fact]
    public void Five_voters_wait_for_a_zone_that_is_down_unless_the_other_zones_could_survive_a_further_loss()
    {
        const string Names = "a1 a2 b1 b2 c1 c2";
        var shard = Shard(1, "a1 a2 b1 b2 c1");
        Assert.Null(Next(shard.Without("a1 a2"), Nodes(Names).Down("a1 a2")));
        Assert.Equal("Gone: c2 for a1", Next(shard.Without("a1"), Nodes(Names).Down("a1")));
        Assert.StartsWith("Gone", Next(shard.Without("a1 a2"), Nodes($"{Names} d1").Down("a1 a2")), StringComparison.Ordinal);
    }

    [Fact]
    public void An_unstable_node_gets_a_replica_only_as_the_last_resort_of_a_shard_that_would_lack_one()
    {
        var nodes = Nodes("a1 a2 a3 a4").With("a4", static node => node with { IsUnstable = true });
        Assert.Null(Next(Shard(1, "a1 a2 a3"), nodes, Shard(2, "a1 a2 a3")));
        Assert.Equal("Missing: a3", Next(Shard(1, "a1 a2"), nodes, Shard(2, "a3")));
        Assert.Equal("Missing: a4", Next(Shard(1, "a1 a2"), nodes.Down("a3")));
    }

    [Fact]
    public void A_shard_with_a_voter_without_a_zone_is_not_balanced() =>
        Assert.Null(Next(Shard(1, "x1 x2 a1"), Nodes("x1 x2 a1 a2"), Shard(2, "x1 x2 a1"), Shard(3, "x1 x2 a1")));

    [Fact]
    public void Short_contacts_do_not_end_a_crash_loop_and_a_stable_run_does()
    {
        const double Stable = 60;
        var history = default(FailureHistory).AfterFailure().AfterDowntime(5).AfterUptime(2, Stable);
        Assert.False(history.IsUnstable);
        history = history.AfterFailure().AfterDowntime(5).AfterUptime(2, Stable);
        Assert.Equal((true, false), (history.IsUnstable, history.IsCrashLoop));
        history = history.AfterFailure().AfterDowntime(5).AfterUptime(59, Stable);
        Assert.Equal((true, 19), (history.IsCrashLoop, history.SpanMs));
        Assert.Equal(default, history.AfterUptime(1, Stable));
    }

    [Theory]
    [InlineData("a1 a2 a3 a4", "a1 a2 a3", "", RemovalEffect.Replaced, 3, false)]
    [InlineData("a1 a2 a3", "a1 a2 a3", "", RemovalEffect.FewerCopies, 2, false)]
    [InlineData("a1 a2 a3 a4", "a1 a2 a3 a4", "", RemovalEffect.NotNeeded, 3, false)]
    [InlineData("a1 b1 b2 c1", "a1 b1 c1", "", RemovalEffect.Replaced, 3, true)]
    [InlineData("a1 a2 a3", "a1 a2 a3", "a2", RemovalEffect.Refused, 1, false)]
    [InlineData("a1 a2 a3 a4", "a1 a2 a3 a4", "a2", RemovalEffect.FewerCopies, 2, false)]
    [InlineData("a1 a2 a3 a4", "a1 a2 a3", "a2", RemovalEffect.FewerCopies, 2, false)]
    [InlineData("a1 a2 a3 a4 a5", "a1 a2 a3 a4", "a2", RemovalEffect.Replaced, 3, false)]
    [InlineData("a1", "a1", "", RemovalEffect.Refused, 0, false)]
    public void The_forecast_of_a_removal(string nodes, string voters, string down, RemovalEffect effect, int copies, bool losesZone)
    {
        ShardMembership[] shards = [Shard(1, voters) with { Silent = Ids(down) }];
        var fleet = new Fleet(Nodes(nodes).Down(down), shards) { Replicas = 3 };
        var forecast = Assert.Single(RemovalForecast.Of(new NodeId("a1"), shards, fleet));
        Assert.Equal((effect, copies, losesZone), (forecast.Effect, forecast.Copies, forecast.LosesZoneTolerance));
    }

    [Theory]
    [InlineData("a1 a2 a3 a4", "a2", "a2 a4", 2)] // the only spare node already replaces another voter
    [InlineData("a1 a2 a3 a4", "a2", "", 2)]
    [InlineData("a1 a2 a3 a4", "a1", "a1 a4", 3)]
    [InlineData("a1 a2 a3 a4 a5", "a2", "a2 a4", 3)]
    public void The_forecast_begins_with_the_swaps_and_removals_under_way(string nodes, string drained, string moving, int copies)
    {
        ShardMembership[] shards =
            [Shard(1, "a1 a2 a3") with { Drained = Ids(drained), Moving = Ids(moving), Learners = [.. Ids(moving).Skip(1)] }];
        var forecast = Assert.Single(RemovalForecast.Of(new NodeId("a1"), shards, FleetOf(Nodes(nodes), shards)));
        Assert.Equal(copies, forecast.Copies);
        Assert.Equal(copies == 3 ? RemovalEffect.Replaced : RemovalEffect.FewerCopies, forecast.Effect);
    }

    [Theory]
    [InlineData("a1 a2 a3", "a2", true)]
    [InlineData("a1 a2 a3", "a1", false)]
    [InlineData("a1 a2 a3", "a2 a3", false)] // it takes no writes as it is
    [InlineData("a1 a2 a3 a4", "a2", false)]
    public void A_voter_is_needed_if_only_full_disks_would_stop_the_writes_without_it(string voters, string full, bool isNeeded) =>
        Assert.Equal(isNeeded, (Shard(1, voters) with { Full = Ids(full) }).NeedsForWrites(new NodeId("a1")));

    [Theory]
    [InlineData("a1 a2 b1 b2 c1 c2", 2, false, false)]
    [InlineData("a1 a2 a3 b1 b2 b3 c1 c2", 2, false, false)]
    [InlineData("a1 a2 a3 c1 c2", 2, false, false)]
    [InlineData("a1 a2 a3 c1", 2, true, false)]
    [InlineData("a1 a2 a3 c1", 1, false, false)]
    [InlineData("a1 a2 b1 b2 c1", 3, false, false)]
    [InlineData("a1 a2 a3 b1 b2 b3 c1", 3, false, true)]
    public void A_zone_is_too_small_only_if_every_shard_wants_it(string nodes, int replicas, bool isUndersized, bool isOverloaded)
    {
        var zones = new ZoneLayout(Nodes(nodes), replicas);
        Assert.Equal(isUndersized, zones.HasUndersized);
        Assert.Equal(isOverloaded, zones.IsOverloaded("c"));
    }

    [Fact]
    public void Two_copies_spread_over_three_equal_zones()
    {
        ShardMembership[] shards = [Shard(1, "a1 a2")];
        var fleet = new Fleet(Nodes("a1 a2 b1 b2 c1 c2"), shards) { Replicas = 2, AutoBalances = true };
        Assert.Equal(PlacementReason.Zone, PlacementRule.Next(shards[0], fleet)?.Reason);
    }

    [Fact]
    public void The_forecast_counts_the_space_that_earlier_copies_take()
    {
        ShardMembership[] shards = [.. Enumerable.Range(1, 3).Select(static number => Shard(number, "a1 a2 a3") with { Bytes = 100 })];
        var fleet = FleetOf(Nodes("a1 a2 a3 a4").With("a4", static node => node with { UsableSpace = 260 }), shards);
        Assert.Equal([3, 3, 2], RemovalForecast.Of(new NodeId("a1"), shards, fleet).Select(static one => one.Copies));
    }
}
