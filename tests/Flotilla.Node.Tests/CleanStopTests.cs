using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;

namespace Flotilla.Node.Tests;

/// <summary>Stopping a node gracefully costs its cluster nothing.</summary>
[Trait("Hazard", "7")]
public sealed class CleanStopTests
{
    private static readonly ShardId Shard = new(1);

    [SimulatedFact, Slow]
    public async Task Stopping_each_node_gracefully_under_load_makes_no_call_fail()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        for (var stopped = 0; stopped < 3; stopped++)
        {
            await StopUnderLoadAsync(cluster, stopped);
            await cluster[stopped].StartAsync();
            await Claim.WithinAsync(0.1, cluster.HasLeaders, "it knows the leaders");
        }
    }

    [SimulatedFact, Slow]
    public async Task A_node_that_stops_hands_over_to_one_that_is_caught_up()
    {
        var cluster = await SimulatedCluster.StartAsync(5, shards: 1, replicas: 5);
        var leader = cluster.LeaderOf(Shard);
        await StopUnderLoadAsync(cluster, leader, hanging: leader == 0 ? 1 : 0);
    }

    [SimulatedFact]
    public async Task A_node_that_nobody_can_stand_in_for_stops_all_the_same()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster.LeaderOf(Shard);
        await cluster.InTurnAsync(static node => node.KillAsync(), [.. cluster.Running.Except([leader])]);
        await cluster[leader].StopAsync().Within(TimeSpan.FromSeconds(3)); // A handover gets two seconds.
        Assert.True(cluster.Log.Has(2001, SimulatedCluster.Id(leader).Value));
    }

    /// <summary>Stops a node while clients use all nodes, except one that answers but whose disk hangs.</summary>
    private static async Task StopUnderLoadAsync(SimulatedCluster cluster, int stopped, int? hanging = null)
    {
        var load = await CheckedLoad.StartAsync(cluster, clients: 12, pause: 0.005);
        if (hanging is { } node)
        {
            load.Avoided.Add(node);
            await load.GoesOnAsync(0.05);
            cluster[node].Host.DiskHangs = true;
        }

        // A leaving HTTP port does the same: it accepts no new calls, and still answers those under way.
        await load.GoesOnAsync(0.05);
        load.Avoided.Add(stopped);
        await cluster[stopped].StopAsync();
        Assert.True(cluster.HasLeaders(), "all know the successors when the node has stopped");
        await load.GoesOnAsync(0.05);
        await load.CheckAsync();
        Assert.Empty(load.Failures);
        Assert.InRange(load.Slowest, 0, 0.15); // Half an election timeout.
    }
}
