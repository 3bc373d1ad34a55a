using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;

namespace Flotilla.Node.Tests;

/// <summary>Groups that were idle for a second send no heartbeats of their own: those of the nodes replace them.</summary>
public sealed class QuietTests
{
    /// <summary>Enough to reach all six shards.</summary>
    private const int Keys = 30;

    [SimulatedFact, Slow]
    public async Task Quiet_groups_answer_reads_and_writes_at_once_through_every_node_and_go_quiet_again()
    {
        var cluster = await StartAsync();
        foreach (var node in cluster.Running)
        {
            await cluster[node].Gateway.WriteKeysAsync(Keys, $"{node}").TakesAtMost(0.02);
            await AllAreQuietAsync(cluster);
            Assert.True(await cluster[(node + 1) % 3].Gateway.HasKeysAsync(Keys, $"{node}").Within(TimeSpan.FromSeconds(0.01)));
            await AllAreQuietAsync(cluster);
        }
    }

    [SimulatedTheory, Slow, InlineData(false), InlineData(true)]
    public async Task Quiet_groups_whose_leading_process_dies_or_pauses_serve_again_and_it_finds_its_way_back(bool isFrozen)
    {
        var cluster = await StartAsync();
        for (var round = 0; round < 2; round++)
        {
            var (victim, other, _) = cluster.Roles();
            victim.Process.IsFrozen = isFrozen;
            await (isFrozen ? Task.CompletedTask : victim.KillAsync());

            // A closed port is proof at once, and silence after an election timeout of 300 to 600 ms. A split vote costs another one.
            var term = other.TermOfFirst();
            await Claim.WithinAsync(isFrozen ? 0.65 : 0.06, () => other.TermOfFirst() > term, "the others vote");
            await other.Gateway.WriteKeysAsync(Keys, $"{round}").TakesAtMost(isFrozen ? 1 : 0.65);
            victim.Process.IsFrozen = false;
            await (isFrozen ? Task.CompletedTask : victim.StartAsync());
            Assert.True(await victim.Gateway.HasKeysAsync(Keys, $"{round}"));
            await AllAreQuietAsync(cluster);
            Assert.Equal(other.Applied(), victim.Applied());
        }
    }

    [SimulatedTheory, Slow, InlineData(true), InlineData(false)]
    public async Task At_a_graceful_stop_successors_lead_at_once(bool isQuiet)
    {
        var cluster = await StartAsync();
        var (stopped, other, _) = cluster.Roles();
        await (isQuiet ? Task.CompletedTask : other.Gateway.WriteKeysAsync(Keys, "before"));
        var stop = stopped.StopAsync();
        await Claim.PassAsync(0.01);
        Assert.DoesNotContain(stopped.Gateway.Status.Local, static replica => replica.Role == Role.Leader);
        Assert.All(cluster.Nodes().SelectMany(static node => node.Gateway.Status.Local), replica =>
            Assert.True(!replica.Leader.IsNone && replica.Leader != stopped.Options.NodeId, "all know the successor"));
        await other.Gateway.WriteKeysAsync(Keys, "meanwhile").TakesAtMost(0.02);
        await stop;
        await other.Gateway.WriteKeysAsync(Keys, "after").TakesAtMost(0.02);
    }

    private static async Task<SimulatedCluster> StartAsync()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 6);
        await AllAreQuietAsync(cluster);
        return cluster;
    }

    private static Task AllAreQuietAsync(SimulatedCluster cluster) => Claim.WithinAsync(
        2, () => cluster.Nodes().All(static node => node.Gateway.Status.Local.All(static replica => replica.IsQuiet)), "all are quiet");
}
