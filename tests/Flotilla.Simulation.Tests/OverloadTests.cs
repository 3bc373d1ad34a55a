using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Tests;

/// <summary>Clusters on machines that are busy with something else: processes wait up to a second before they run.</summary>
public sealed class OverloadTests
{
    private const long LateUs = 1_200_000;
    private const long SecondUs = 1_000_000;

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    public void An_overloaded_cluster_elects_its_leaders_and_keeps_them(ulong seed)
    {
        var world = Begin(seed, static _ => true);
        world.Scheduler.RunUntil(60 * SecondUs);
        Assert.All(world.Shards, shard => Assert.NotNull(world.LeaderOf(shard.Shard)));

        var elections = world.Elections.Elections;
        world.Scheduler.RunUntil(120 * SecondUs);
        Assert.Equal(elections, world.Elections.Elections);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    public void A_slow_follower_causes_no_election_in_idle_groups(ulong seed)
    {
        var world = Begin(seed, static node => node.Number == 0, nodes: 5);
        world.Scheduler.RunUntil(10 * SecondUs);
        Assert.All(world.Shards, shard => Assert.NotNull(world.LeaderOf(shard.Shard)));

        var elections = world.Elections.Elections;
        world.Scheduler.RunUntil(60 * SecondUs);
        Assert.Equal(elections, world.Elections.Elections);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    public void A_slow_node_does_not_delay_the_others_when_they_replace_a_silent_leader(ulong seed) =>
        ReplaceSilentLeader(seed, nodes: 5, withinUs: SecondUs);

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)] // The slow node says twice whether its leader is alive, and then votes.
    public void A_vote_counts_although_the_candidate_has_tried_again_meanwhile(ulong seed) =>
        ReplaceSilentLeader(seed, nodes: 3, withinUs: SecondUs + (3 * LateUs));

    private static void ReplaceSilentLeader(ulong seed, int nodes, long withinUs)
    {
        const long atUs = 30 * SecondUs;
        var world = Begin(seed, static node => node.Number == 0, nodes);
        world.Scheduler.RunUntil(atUs);
        var shard = world.Shards[0].Shard;
        var leader = world.LeaderOf(shard);
        Assert.NotNull(leader);
        Assert.NotEqual(0, leader.Node.Number);

        leader.Node.Pause();
        world.Scheduler.RunUntil(atUs + withinUs);
        Assert.NotSame(leader, world.LeaderOf(shard));
    }

    private static World Begin(ulong seed, Func<SimulatedNode, bool> isSlow, int nodes = 3)
    {
        var world = new World(seed, new SimulationOptions { Nodes = nodes, Replicas = nodes, Shards = 5, NodeHeartbeats = true }, null);
        foreach (var node in world.Nodes)
        {
            node.MostLateUs = isSlow(node) ? LateUs : 0;
            world.Scheduler.After(0, () => world.StartIfDown(node));
        }

        return world;
    }
}
