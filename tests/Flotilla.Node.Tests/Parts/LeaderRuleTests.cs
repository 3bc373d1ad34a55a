namespace Flotilla.Node.Tests.Parts;

/// <summary>Several nodes follow the rule together, and the tests count their moves.</summary>
public sealed class LeaderRuleTests
{
    private const int Minute = 60;
    private const int Hour = 3600;

    private readonly LeaderWorld _world = new();

    [Theory]
    [InlineData(0)]
    [InlineData(0.25)]
    [InlineData(0.79)]
    public void Leaders_stay_together_while_their_node_is_not_busy(double demand)
    {
        _world.Run(Hour, demand);
        Assert.Empty(_world.Moves);
    }

    [Fact]
    public void A_new_cluster_whose_elections_went_otherwise_gathers_at_once_also_under_load()
    {
        _world.Change(static shard => shard with { Leader = shard.First });
        _world.Run(2, 0.7);
        Assert.Equal(("1 1 1", 2), (_world.Leaders, _world.Moves.Count));
    }

    [Fact]
    public void A_node_that_stays_busy_gives_away_one_shard_at_a_time()
    {
        _world.Run(Hour, 1.3);
        Assert.Equal("1 2 3", _world.Leaders);
        Assert.Equal([13, 18], _world.Moves);
    }

    [Fact]
    public void It_gives_away_no_more_than_it_must()
    {
        _world.Run(Hour, 0.85);
        Assert.Equal(("1 2 1", 1), (_world.Leaders, _world.Moves.Count));
    }

    [Fact]
    public void Short_bursts_move_nothing()
    {
        _world.Run(Hour, static second => second % 30 < 10 ? 2 : 0);
        Assert.Empty(_world.Moves);
    }

    [Fact]
    public void Leaders_come_together_after_ten_quiet_minutes()
    {
        _world.Run(Minute, 1.3);
        _world.Run(10 * Minute, 0.1);
        Assert.Equal("1 2 3", _world.Leaders);
        _world.Run(20, 0.1);
        Assert.Equal(("1 1 1", 4), (_world.Leaders, _world.Moves.Count));
    }

    [Theory, Slow]
    [InlineData(0)]
    [InlineData(0.3)]
    public void No_steady_load_moves_leaders_back_even_at_the_threshold(double followerCost)
    {
        for (var percent = 70; percent <= 130; percent += 5)
        {
            var (world, noise) = (new LeaderWorld { FollowerCost = followerCost }, new Random(percent));
            world.Run(Hour, _ => (percent / 100.0) + ((noise.NextDouble() - 0.5) / 5));
            Assert.InRange(world.Moves.Count, 0, 2);
        }
    }

    [Theory, Slow]
    [InlineData(5 * Minute, 2)]
    [InlineData(15 * Minute, 6)]
    [InlineData(Hour, 6)]
    [InlineData(24 * Hour, 6)]
    public void A_periodic_load_brings_leaders_together_once_at_most(int period, int moves)
    {
        _world.Run(Math.Max(8 * Hour, (2 * period) + Hour), second => second % period < Minute ? 1.3 : 0);
        Assert.Equal(("1 2 3", moves), (_world.Leaders, _world.Moves.Count));
    }

    [Fact, Slow]
    public void If_gathering_itself_makes_a_node_busy_each_pause_is_twice_as_long()
    {
        _world.Run(12 * Hour, _ => _world.Leaders == "1 2 3" ? 0.3 : 1.3);
        var gathered = _world.Moves.Where((_, index) => index % 4 == 2).ToArray();
        var pauses = gathered.Zip(gathered.Skip(1), static (a, b) => b - a).ToArray();
        Assert.InRange(gathered.Length, 3, 6);
        Assert.All(pauses.Zip(pauses.Skip(1)), static pair => Assert.True(pair.Second > 1.9 * pair.First));
    }

    [Fact]
    public void Nodes_of_one_machine_gather_their_leaders_under_any_load()
    {
        _world[2].Machine = _world[3].Machine = 1;
        _world.Run(Minute, 3);
        _world.Elect(shard: 2, node: 2);
        _world.Run(Hour, 3);
        Assert.Equal(("1 1 1", 1), (_world.Leaders, _world.Moves.Count));
    }

    [Theory]
    [InlineData("on the same machine")]
    [InlineData("busy")]
    [InlineData("dead")]
    [InlineData("avoiding leadership")]
    [InlineData("lagging")]
    public void A_busy_node_gives_nothing_to_a_node_that_is(string what)
    {
        _world[2].Machine = what == "on the same machine" ? 1 : 2;
        _world[2].OtherLoad = what == "busy" ? 0.5 : 0;
        (_world[2].IsAlive, _world[2].AvoidsLeadership, _world[2].Lags) =
            (what != "dead", what == "avoiding leadership", what == "lagging");
        _world.Run(Hour, 1.3);
        Assert.Equal(("1 1 3", 1), (_world.Leaders, _world.Moves.Count));
    }

    [Theory]
    [InlineData(true, false)]
    [InlineData(false, true)]
    public void No_leader_is_gathered_at_a_node_that_avoids_leadership_or_lags(bool avoidsLeadership, bool lags)
    {
        _world.Run(Minute, 0);
        (_world[1].AvoidsLeadership, _world[1].Lags) = (avoidsLeadership, lags);
        _world.Elect(shard: 3, node: 2);
        _world.Run(Hour, 0);
        Assert.Empty(_world.Moves);
    }

    [Fact]
    public void After_a_failover_leaders_gather_where_most_are_and_stay_when_the_node_returns()
    {
        _world.Run(Minute, 0.2);
        _world[1].IsAlive = false;
        _world.Elect(shard: 1, node: 3);
        _world.Elect(shard: 2, node: 2);
        _world.Elect(shard: 3, node: 3);
        _world.Run(Minute, 0.2);
        _world[1].Restart();
        _world.Run(Hour, 0.2);
        Assert.Equal(("3 3 3", 1), (_world.Leaders, _world.Moves.Count));
    }

    [Fact]
    public void A_node_that_returns_to_a_busy_cluster_gets_its_shard_back()
    {
        _world.Run(Minute, 1.3);
        _world[1].IsAlive = false;
        _world.Elect(shard: 1, node: 2);
        _world.Run(Minute, 1.3);
        _world[1].Restart();
        _world.Run(Hour, 1.3);
        Assert.Equal(("1 2 3", 3), (_world.Leaders, _world.Moves.Count));
    }

    [Fact]
    public void A_transferred_leader_stays_for_ten_seconds_and_the_others_follow_most()
    {
        _world.Run(Minute, 0);
        _world.Elect(shard: 1, node: 2);
        _world.Run(10, 0);
        Assert.Equal("2 1 1", _world.Leaders);
        _world.Run(1, 0);
        Assert.Equal("1 1 1", _world.Leaders);
        _world.Elect(shard: 1, node: 3);
        _world.Elect(shard: 2, node: 3);
        _world.Run(Hour, 0);
        Assert.Equal(("3 3 3", 2), (_world.Leaders, _world.Moves.Count));
    }

    [Theory, Slow]
    [InlineData(0, "1 1 1", 2)]
    [InlineData(1.3, "1 2 3", 0)]
    public void Leaders_follow_the_plan_until_the_last_node_is_upgraded_and_then_gather_unless_that_would_overload_a_node(
        double demand, string leaders, int moves)
    {
        _world.Change(static shard => shard with { Leader = shard.First, IsNew = false });
        foreach (var node in _world.Nodes)
        {
            node.Restart(alwaysSpreads: true);
        }

        foreach (var node in _world.Nodes)
        {
            _world.Run(10 * Minute, demand);
            node.IsAlive = false;
            _world.Run(Minute, demand);
            Assert.Empty(_world.Moves);
            node.Restart();
        }

        _world.Run(Hour, demand);
        Assert.Equal((leaders, moves), (_world.Leaders, _world.Moves.Count));
    }

    [Fact]
    public void Shards_in_modes_without_a_leader_stay_where_they_are()
    {
        _world.Change(static shard => shard with { IsLeaderless = true });
        _world.Run(Minute, 1.3);
        _world.Elect(shard: 2, node: 3);
        _world.Run(Hour, 0);
        Assert.Empty(_world.Moves);
    }

    [Theory, Slow]
    [InlineData(3, 301, 1.4)]
    [InlineData(5, 5, 2.4)]
    [InlineData(9, 300, 3.5)]
    public void Many_shards_on_many_nodes_spread_and_gather_within_a_minute(int nodes, int shards, double demand)
    {
        var world = new LeaderWorld(nodes, shards);
        world.Run(3 * Minute, demand);
        Assert.All(world.Nodes, node => Assert.InRange(world.LoadOf(node, demand), 0, 0.8));
        Assert.InRange(world.Moves.Count, 1, shards);
        Assert.InRange(world.Moves[^1], 0, Minute);

        world.Moves.Clear();
        world.Run(14 * Minute, 0);
        Assert.InRange(world.Leads.Count(static count => count > 0), 1, nodes - 2);
        Assert.Equal(3 * shards / nodes, world.Leads.Max(), tolerance: 2.0);
        Assert.InRange(world.Moves.Count, 1, shards);
        Assert.InRange(world.Moves[^1] - world.Moves[0], 0, Minute);
    }
}
