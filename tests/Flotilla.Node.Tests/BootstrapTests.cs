using System.Net;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Node.Tests.Fleets;

namespace Flotilla.Node.Tests;

/// <summary>How the first nodes of a new cluster agree on one bootstrap.</summary>
public sealed class BootstrapTests
{
    private const int Bootstrapped = 3008;
    private const int Delayed = 3009;

    [SimulatedTheory(Seeds = "1"), InlineData(1), InlineData(3)]
    public async Task Empty_nodes_wait_before_they_bootstrap_and_no_longer(int nodes)
    {
        var cluster = SimulatedCluster.Make(nodes, change: static options => options with { BootstrapAfter = TimeSpan.FromSeconds(3) });
        var start = cluster.StartAllAsync();
        await Claim.ThroughoutAsync(2.99, () => cluster.Log.Count(Bootstrapped) == 0, "the nodes wait");
        await start.TakesAtMost(0.1);
        await cluster[0].Gateway.WriteAsync("k", "v");
        Assert.Equal(0, cluster.Log.Count(Delayed));
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(0), InlineData(2)]
    public async Task A_first_node_may_start_much_later_and_the_others_say_that_they_wait_for_it(int late)
    {
        var cluster = SimulatedCluster.Make(3, shards: 1);
        var early = cluster[1];
        var starts = Task.WhenAll(early.StartAsync(), cluster[2 - late].StartAsync());
        await Claim.PassAsync(120);

        var words = $"waiting for first contact with node n{late + 1},";
        foreach (var (path, status, part) in new[]
        {
            ("/readyz", HttpStatusCode.ServiceUnavailable, words), ("/status", HttpStatusCode.OK, words),
            ("/raft/status", HttpStatusCode.OK, words), ("/kv/k", HttpStatusCode.ServiceUnavailable, "\"no_quorum\""),
        })
        {
            var answer = await early.HttpGetAsync(path);
            Assert.Equal(status, answer.Status);
            Assert.Contains(part, answer.Text, StringComparison.Ordinal);
        }

        Assert.InRange(cluster.Log.Count(Delayed), 2, 4);
        await Task.WhenAll(starts, cluster[late].StartAsync()).TakesAtMost(0.1);
        await early.Gateway.WriteAsync("k", "v").TakesAtMost(1);
        await Claim.WithinAsync(0.2, () => cluster.Nodes().All(static node => node.Replica().Admitted), "every voter may vote");
        await cluster[late].KillAsync();
        await early.Gateway.WriteAsync("k", "a majority is enough from now on");
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(0), InlineData(1), InlineData(0, 1, 2)]
    public async Task A_power_loss_at_any_moment_of_a_bootstrap_leaves_one_cluster_in_which_all_vote(params int[] crashing)
    {
        var unfinished = 0;
        for (var ms = 1; ms <= 16; ms++)
        {
            var cluster = SimulatedCluster.Make(3, shards: 1);
            Task[] starts = [cluster[0].StartAsync(), cluster[1].StartAsync(), cluster[2].StartAsync()];
            await Claim.PassAsync(ms / 1000.0);
            unfinished += cluster.Running.Count() < 3 ? 1 : 0;
            await Task.WhenAll(crashing.Select(node => cluster[node].KillAsync(losesPower: true)));
            foreach (var node in crashing)
            {
                await starts[node].Quietly();
                starts[node] = cluster[node].StartAsync();
            }

            await Task.WhenAll(starts).TakesAtMost(4);
            Assert.Single(cluster.Nodes().Select(static node => node.Gateway.Status.ClusterId).Distinct());
            await Claim.WithinAsync(4, () => cluster.Nodes().All(static node => node.Replica().Admitted), "every voter may vote");
            await cluster[2].Gateway.WriteAsync("k", "v");
            await cluster.InTurnAsync(static node => node.KillAsync());
        }

        Assert.InRange(unfinished, 1, 15); // The moments cover the whole bootstrap.
    }

    [SimulatedFact(Seeds = "1")]
    public async Task One_first_node_that_forbids_bootstrapping_prevents_it_and_all_say_why()
    {
        var cluster = SimulatedCluster.Make(3, shards: 1);
        cluster.Change(2, static options => options with { BootstrapAfter = null });
        var others = Task.WhenAll(cluster[0].StartAsync(), cluster[1].StartAsync());
        var forbidding = cluster[2].StartAsync();
        await Claim.ThroughoutAsync(10, () => cluster.Log.Count(Bootstrapped) == 0, "nobody bootstraps");
        foreach (var node in new[] { cluster[0], cluster[2] })
        {
            Assert.Contains("(--bootstrap-after off)", (await node.HttpGetAsync("/readyz")).Text, StringComparison.Ordinal);
        }

        await cluster[2].KillAsync();
        await forbidding.Quietly();
        cluster[2].Options = cluster[2].Options with { BootstrapAfter = TimeSpan.Zero };
        await Task.WhenAll(others, cluster[2].StartAsync()).TakesAtMost(0.1);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Each_shard_begins_with_a_voter_in_each_zone_whatever_the_names_of_the_nodes()
    {
        var cluster = await SimulatedCluster.StartAsync(
            9, shards: 6, change: static options => options with { Zone = $"z{(options.NodeId.Value[1] - '1') / 3}" });
        Assert.Null(Simulation.WholeNodes.Fleet.PlacementChecks.Unfinished(cluster.Nodes()));
        Assert.All(cluster.Nodes(), static node => Assert.Equal(2, node.Gateway.Status.Local.Count));

        // The voters follow from the zones at the bootstrap, so a node with another zone still computes the same.
        var shards = cluster[0].Gateway.Status.Local.Select(static replica => replica.Shard).ToList();
        await cluster.CopiesNothingAsync(() => Claim.PassAsync(2));
        await cluster[0].KillAsync();
        cluster.Change(0, static options => options with { Zone = "z2" });
        await cluster[0].StartAsync();
        Assert.Equal(shards, cluster[0].Gateway.Status.Local.Select(static replica => replica.Shard));
    }
}
