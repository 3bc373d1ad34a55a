using Flotilla.Node.Tests.Clusters;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Tests;

/// <summary>Nodes that enter a running cluster.</summary>
public sealed class JoinTests
{
    [SimulatedFact, Slow]
    public async Task A_node_that_joins_forwards_though_it_hosts_nothing_and_is_found_again_after_everybody_was_restarted()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await cluster[0].Gateway.WriteAsync("k", "v");
        var joined = await cluster.JoinThroughAsync(1);
        await cluster.AreConnectedAsync();
        Assert.Equal((cluster[0].Gateway.Status.ClusterId, "v"), (joined.Gateway.Status.ClusterId, await joined.Gateway.ReadAsync("k")));
        await joined.Gateway.WriteAsync("k", "w");
        Assert.Equal("w", await cluster[2].Gateway.ReadAsync("k"));
        await Claim.ThroughoutAsync(3, () => joined.Gateway.Status.Local is [], "it hosts nothing");
        Assert.Equal("w", await joined.Gateway.ReadAsync("k", CallOptions.Default with { Stale = true }));

        // The node remembers the cluster: it asks nobody again, and the address in --join leads nowhere.
        await cluster.InTurnAsync(static node => node.StopAsync());
        joined.Options = joined.Options with { Join = new("n1", 1) };
        await cluster.InTurnAsync(static node => node.StartAsync(), 3, 2, 1, 0);
        await cluster.AreConnectedAsync();
        await Claim.WithinAsync(1, cluster.HasLeaders, "all know the leaders");
    }

    [SimulatedFact]
    public async Task A_node_whose_contact_is_down_says_so_and_joins_once_it_answers()
    {
        var cluster = SimulatedCluster.Make(1);
        var start = cluster[cluster.Add(contact: 0)].StartAsync();
        await cluster.WaitsAsync(start, 2007, "waits to join the cluster of");
        await Claim.PassAsync(30);
        await cluster[0].StartAsync();
        await start.Within(TimeSpan.FromSeconds(2.1)); // It asks every two seconds by now.
        await cluster.AreConnectedAsync();
        Assert.True(cluster.Log.Has(3001, "has joined"));
    }

    [SimulatedFact]
    public async Task A_name_that_a_living_node_has_and_a_directory_with_a_cluster_of_its_own_do_not_join()
    {
        var cluster = await SimulatedCluster.StartAsync(2, shards: 1);
        var impostor = cluster[cluster.Add(contact: 0, static options => options with { NodeId = SimulatedCluster.Id(1) })];
        await cluster.WaitsAsync(impostor.StartAsync(), 2007, "another process is already running as n2");

        var alone = cluster[cluster.Add(contact: null, static o => o with { InitialCluster = [new(o.NodeId, $"{o.Rpc}")] })];
        await alone.StartAsync();
        await alone.StopAsync();
        alone.Options = alone.Options with { InitialCluster = [], Join = cluster[0].Rpc };
        var failed = await Assert.ThrowsAsync<NodeFailedException>(alone.StartAsync);
        Assert.Contains("belongs to another cluster", failed.Message, StringComparison.Ordinal);
    }

    [SimulatedFact]
    public async Task Two_nodes_that_ask_each_other_each_complain_once_in_the_same_words()
    {
        var cluster = SimulatedCluster.Make(0);
        WholeNode[] nodes = [cluster[cluster.Add(contact: null)], cluster[cluster.Add(contact: 0)]];
        cluster.Change(0, options => options with { Join = nodes[1].Rpc });
        _ = Task.WhenAll(nodes.Select(static node => node.StartAsync()));
        await Claim.PassAsync(10);
        foreach (var node in nodes)
        {
            var words = $"Node {node.Options.NodeId} waits to join the cluster of {node.Options.Join}, and serves no requests yet: "
                + $"{node.Options.Join} is also waiting to join: name a member, or bootstrap a cluster.";
            Assert.Single(cluster.Log.Lines, line => line.Id.Id == 2007 && line.Text.Contains(words, StringComparison.Ordinal));

            // People see the reason. Refusals to other processes omit it, or a waiting node might repeat it in turn.
            Assert.Contains("is also waiting to join", (await node.HttpGetAsync("/readyz")).Text, StringComparison.Ordinal);
            var refused = await Assert.ThrowsAsync<RpcException>(() => node.GrpcGetAsync("k"));
            Assert.Equal("not_joined", refused.Status.FlotillaCode);
            Assert.DoesNotMatch("is also waiting to join|again and again|keeps asking", refused.Status.Message);
        }
    }
}
