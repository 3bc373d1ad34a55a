using System.Net;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Node.Tests.Fleets;
using Flotilla.Primitives;
using Flotilla.Shards;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Clusters.MembershipSteps;

namespace Flotilla.Node.Tests;

/// <summary>First nodes lose their disks, and start again with the settings that bootstrapped their cluster.</summary>
[Trait("Hazard", "105")]
public sealed class SecondBootstrapTests
{
    private const string Contact = "is in contact with another cluster";
    private const int EarlierLevel = FormatLevel.Oldest - 1;
    private const int Keys = 12;
    private static readonly TimeSpan UsualWait = TimeSpan.FromSeconds(3);

    [SimulatedTheory(Seeds = "1"), Slow]
    [InlineData(3, FormatLevel.Newest, false), InlineData(3, FormatLevel.Newest, true)]
    [InlineData(3, EarlierLevel, false), InlineData(1, FormatLevel.Newest, false)]
    public async Task Wiped_first_nodes_that_a_survivor_reaches_rejoin_as_empty_nodes(int firstNodes, int level, bool withJoin)
    {
        var cluster = await GrowAsync(firstNodes, level);
        var survivor = cluster[firstNodes];
        var wiped = await WipeFirstNodesAsync(cluster, firstNodes);
        foreach (var node in withJoin ? wiped : [])
        {
            node.Options = node.Options with { InitialCluster = [], Join = survivor.Rpc };
        }

        await StartAsync(wiped).TakesAtMost(1.1);
        await Claim.ThroughoutAsync(
            2, () => !wiped.SelectMany(static node => node.Gateway.Status.Local).Any(static replica => replica.Admitted), "none votes");
        Assert.All(wiped, node => Assert.Equal(survivor.Gateway.Status.ClusterId, node.Gateway.Status.ClusterId));
        await AllHaveKeysAsync(cluster.Nodes(), "old");

        // As the manual says.
        foreach (var node in wiped)
        {
            await survivor.RemoveAsync(node).IsDoneAsync();
            await survivor.AddAsync(node).IsDoneAsync();
        }

        await cluster.RestsAsync(15);
        await survivor.KillAsync();
        await AllHaveKeysAsync(cluster.Nodes(), "old");
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(FormatLevel.Newest), InlineData(EarlierLevel)]
    public async Task Behind_a_partition_they_form_a_separate_cluster_and_both_sides_report_it_and_keep_their_data(int level)
    {
        var cluster = await GrowAsync(firstNodes: 3, level);
        var (process, router) = await cluster.StartRouterAsync();
        var routed = WholeNode.In(process, router.Gateway);
        Assert.Equal("old", await routed.ReadAsync("k0"));
        WholeNode[] survivors = [cluster[3], cluster[4]];
        var wiped = await WipeFirstNodesAsync(cluster, 3);
        Partition(cluster, wiped, survivors);
        await StartAsync(wiped).TakesAtMost(3.1);
        await wiped[0].Gateway.WriteKeysAsync(Keys, "second");

        cluster.World.Network.HealAll();
        await Claim.WithinAsync(3, () => cluster.Nodes().All(static node => node.Warns(Contact)), "both sides report the contact");
        await Claim.ThroughoutAsync(12, () => cluster.Nodes().All(static node => !node.Failed.IsCompleted), "all nodes keep running");
        Assert.Contains(Contact, (await wiped[0].HttpGetAsync("/status")).Text, StringComparison.Ordinal);
        Assert.Contains(routed.Status.Problems!, static problem => problem.Text.Contains(Contact, StringComparison.Ordinal));
        Assert.All(cluster.Nodes(), node => Assert.Contains(
            cluster.Log.Lines, line => line.Host == node.Host && line.Text.Contains("bootstrapped separately", StringComparison.Ordinal)));
        await AllHaveKeysAsync(survivors, "old");
        await AllHaveKeysAsync(wiped, "second");
        Assert.Equal("old", await routed.ReadAsync("k0"));
        await survivors[0].Changes.AddNodeAsync(wiped[1].Options.NodeId, wiped[1].Rpc, ShardChoice.All, ChangeTimeout)
            .EndsAsync(ChangeCode.OtherCluster);
        foreach (var path in (string[])["/raft/status?node=n1", "/backup?shard=1&node=n1"])
        {
            Assert.Contains("\"other_cluster\"", (await survivors[0].HttpGetAsync(path)).Text, StringComparison.Ordinal);
        }

        // The voter in zone a is lost, whoever has its name now.
        Assert.Equal(HttpStatusCode.Conflict, (await survivors[0].HttpGetAsync("/raft/ok-to-stop?node=n5")).Status);

        await Task.WhenAll(wiped.Select(static node => node.KillAsync()));
        await Claim.WithinAsync(10.1, () => !survivors.Any(static node => node.Warns(Contact)), "the warning ends");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task With_bootstrapping_forbidden_they_wait_out_any_partition_and_rejoin()
    {
        var cluster = await GrowAsync(firstNodes: 3, FormatLevel.Newest);
        var wiped = await WipeFirstNodesAsync(cluster, 3);
        Array.ForEach(wiped, static node => node.Options = node.Options with { BootstrapAfter = null });
        Partition(cluster, wiped, [cluster[3], cluster[4]]);
        var start = StartAsync(wiped);
        await Claim.ThroughoutAsync(20, () => !wiped.Any(static node => node.Runs), "they have no cluster");
        cluster.World.Network.HealAll();
        await start.TakesAtMost(6);
        await AllHaveKeysAsync(wiped, "old");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task With_other_flags_they_neither_join_nor_bootstrap_and_name_the_command()
    {
        var cluster = await GrowAsync(firstNodes: 3, FormatLevel.Newest);
        var wiped = await WipeFirstNodesAsync(cluster, 3);
        Array.ForEach(wiped, static node => node.Options = node.Options with { Shards = 7 });
        _ = StartAsync(wiped);
        await Claim.ThroughoutAsync(10, () => !wiped.Any(static node => node.Runs), "they have no cluster");
        Assert.Contains($"start it with --join {cluster[3].Rpc}", (await wiped[0].HttpGetAsync("/readyz")).Text, StringComparison.Ordinal);
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(1), InlineData(2)]
    public async Task Machines_that_are_reused_for_a_cluster_of_other_first_nodes_do_not_join_the_old_one(int reused)
    {
        var cluster = await GrowAsync(firstNodes: 3, FormatLevel.Newest);
        var wiped = await WipeFirstNodesAsync(cluster, reused);
        ClusterMember[] firstNodes = [.. wiped[0].Options.InitialCluster.Take(reused)];
        Array.ForEach(wiped, node => node.Options = node.Options with { InitialCluster = firstNodes });
        _ = StartAsync(wiped);
        await Claim.ThroughoutAsync(10, () => !wiped.Any(static node => node.Runs), "they have no cluster");
        Assert.Contains("it began with other initial nodes", (await wiped[0].HttpGetAsync("/readyz")).Text, StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task With_another_token_they_are_meant_to_be_a_new_cluster()
    {
        var cluster = await GrowAsync(firstNodes: 3, FormatLevel.Newest);
        var wiped = await WipeFirstNodesAsync(cluster, 3);
        Array.ForEach(wiped, static node => node.Options = node.Options with { InitialClusterToken = "green" });
        await StartAsync(wiped).TakesAtMost(3.1);
        Assert.Null(await wiped[0].Gateway.ReadAsync("k0"));
        await AllHaveKeysAsync([cluster[3], cluster[4]], "old");
    }

    [SimulatedTheory(Seeds = "1"), InlineData(false), InlineData(true)]
    public async Task A_shard_whose_only_replica_is_lost_does_not_begin_again(bool hasImageFromBeforeTheBootstrap)
    {
        var cluster = SimulatedCluster.Make(3, replicas: 1);
        var node = cluster[1];
        var start = node.StartAsync();
        await Claim.PassAsync(0.1);
        var image = node.Host.Disk.Copy();
        await Task.WhenAll(start, cluster[0].StartAsync(), cluster[2].StartAsync());
        await cluster[0].Gateway.WriteKeysAsync(Keys, "old");
        await Claim.PassAsync(1);

        await node.LoseDiskAsync();
        node.Host.Disk = hasImageFromBeforeTheBootstrap ? image : node.Host.Disk;
        await node.StartAsync();
        var answers = await Task.WhenAll(
            Enumerable.Range(0, Keys).Select(k => node.Gateway.GetAsync(GatewayText.Bytes($"k{k}"), CallOptions.Default).AsTask()));
        Assert.Equal([ResultCode.Ok, ResultCode.NoQuorum], answers.Select(static answer => answer.Result.Code).Distinct().Order());
        Assert.Empty(node.Gateway.Status.Local);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Two_clusters_of_an_earlier_release_with_one_id_are_told_apart_once_their_upgrades_are_finished()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: static options => options with { Level = EarlierLevel });
        var clusterId = cluster[0].Gateway.Status.ClusterId;
        await UpgradeAndStopAsync("one");
        var firstDisk = cluster[0].Host.Disk;
        var thirdDisk = cluster[2].Host.Disk;
        await cluster.InTurnAsync(static node => node.LoseDiskAsync());
        await cluster.StartAllAsync();
        await UpgradeAndStopAsync("two");

        cluster[0].Host.Disk = firstDisk;
        cluster[2].Host.Disk = thirdDisk;
        await cluster.StartAllAsync();
        await Claim.WithinAsync(0.1, () => cluster.Nodes().All(static node => node.Warns(Contact)), "both sides report the contact");
        Assert.True(cluster.Log.Has(2103, "with bootstrap id"));
        await Claim.ThroughoutAsync(15, () => !cluster[1].Failed.IsCompleted, "n2 keeps the data of its cluster");
        Assert.Equal("one", await cluster[0].Gateway.ReadAsync("who"));
        Assert.Equal("two", await cluster[1].Gateway.ReadAsync("who", Steps.OwnReplica));

        async Task UpgradeAndStopAsync(string who)
        {
            await cluster[0].Gateway.WriteAsync("who", who);
            await cluster[0].Changes.FinishUpgradeAsync(ChangeTimeout).IsDoneAsync();
            await Claim.PassAsync(2.1);
            Assert.All(cluster.Nodes(), node => Assert.Equal(clusterId, node.Gateway.Status.ClusterId));
            await cluster.InTurnAsync(static node => node.StopAsync());
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task An_upgraded_cluster_refuses_a_second_bootstrap_by_an_earlier_release_which_has_no_id()
    {
        var cluster = await GrowAsync(firstNodes: 3, EarlierLevel);
        WholeNode[] survivors = [cluster[3], cluster[4]];
        await survivors[0].Changes.FinishUpgradeAsync(ChangeTimeout).IsDoneAsync();
        await Claim.PassAsync(2.1);
        var twins = await BootstrapTwinAsync(cluster, survivors);

        cluster.World.Network.HealAll();
        await Claim.WithinAsync(3, () => cluster.Nodes().All(static node => node.Warns(Contact)), "both sides report the contact");
        await Claim.ThroughoutAsync(12, () => cluster.Nodes().All(static node => !node.Failed.IsCompleted), "all nodes keep running");
        await AllHaveKeysAsync(survivors, "old");
        await AllHaveKeysAsync(twins, "second");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Routers_and_joining_nodes_stay_with_their_upgraded_cluster_beside_an_upgraded_twin()
    {
        var cluster = await GrowAsync(firstNodes: 3, EarlierLevel);
        WholeNode[] survivors = [cluster[3], cluster[4]];
        var early = await StartRouterAsync();
        await survivors[0].Changes.FinishUpgradeAsync(ChangeTimeout).IsDoneAsync();
        await Claim.PassAsync(2.1);
        var twins = await BootstrapTwinAsync(cluster, survivors);
        await twins[0].Changes.FinishUpgradeAsync(ChangeTimeout).IsDoneAsync();
        await Claim.PassAsync(2.1);

        var late = await StartRouterAsync();
        var joined = await cluster.JoinThroughAsync(3);
        await Claim.PassAsync(2);
        foreach (var gateway in new[] { early, late, joined.Gateway })
        {
            Assert.Equal("old", await gateway.ReadAsync("k0"));
            Assert.Contains(gateway.Status.Problems!, static problem => problem.Text.Contains(Contact, StringComparison.Ordinal));
            Assert.DoesNotContain(gateway.Status.Nodes, static node => node is { Alive: true, Node.Value: "n1" or "n2" or "n3" });
        }

        async Task<IGateway> StartRouterAsync()
        {
            var (process, router) = await cluster.StartRouterAsync(options => options with { Nodes = [survivors[0].Http] });
            return WholeNode.In(process, router.Gateway);
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_first_node_that_is_down_while_the_id_is_assigned_is_accepted_afterwards()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: static options => options with { Level = EarlierLevel });
        await cluster[0].Gateway.WriteAsync("k", "before");
        await cluster[0].Changes.FinishUpgradeAsync(ChangeTimeout).IsDoneAsync();
        await cluster[2].KillAsync();
        await Claim.PassAsync(3);
        await cluster.InTurnAsync(static node => node.KillAsync(), 0, 1);

        await Task.WhenAll(cluster[0].StartAsync(), cluster[2].StartAsync());
        await cluster[2].Gateway.WriteAsync("k", "with its vote");
        Assert.DoesNotContain(new[] { cluster[0], cluster[2] }, static node => node.Warns(Contact));
    }

    /// <summary>The three first nodes lose their disks, and begin a cluster with the same id behind a partition, as 1.9.0 does.</summary>
    private static async Task<WholeNode[]> BootstrapTwinAsync(SimulatedCluster cluster, WholeNode[] survivors)
    {
        var twins = await WipeFirstNodesAsync(cluster, 3);
        Array.ForEach(twins, static node => node.Options = node.Options with { Level = EarlierLevel });
        Partition(cluster, twins, survivors);
        await StartAsync(twins);
        await twins[0].Gateway.WriteKeysAsync(Keys, "second");
        Assert.Equal(survivors[0].Gateway.Status.ClusterId, twins[0].Gateway.Status.ClusterId);
        return twins;
    }

    /// <summary>The first nodes are in zone a. Two more have joined in the zones b and c, and have a voter of each shard.</summary>
    private static async Task<SimulatedCluster> GrowAsync(int firstNodes, int level)
    {
        var cluster = await SimulatedCluster.StartAsync(
            firstNodes, shards: 2, change: options => options with { Zone = "a", Level = level });
        await cluster[0].Gateway.WriteKeysAsync(Keys, "old");
        await cluster.JoinThroughAsync(0, static options => options with { Zone = "b" });
        await cluster.JoinThroughAsync(0, static options => options with { Zone = "c" });
        await cluster.RestsAsync(15);
        return cluster;
    }

    /// <summary>Later starts use this release, with the wait of the command line.</summary>
    private static async Task<WholeNode[]> WipeFirstNodesAsync(SimulatedCluster cluster, int firstNodes)
    {
        var wiped = cluster.Nodes()[..firstNodes];
        foreach (var node in wiped)
        {
            await node.LoseDiskAsync();
            node.Options = node.Options with { Level = FormatLevel.Newest, BootstrapAfter = UsualWait };
        }

        await Claim.PassAsync(3); // The survivors now dial at their slowest.
        return wiped;
    }

    private static Task StartAsync(WholeNode[] nodes) => Task.WhenAll(nodes.Select(static node => node.StartAsync()));

    private static void Partition(SimulatedCluster cluster, WholeNode[] wiped, WholeNode[] survivors) =>
        Array.ForEach(wiped, one => Array.ForEach(survivors, other => cluster.World.Network.Partition(one.Host, other.Host)));

    private static async Task AllHaveKeysAsync(WholeNode[] nodes, string value)
    {
        foreach (var node in nodes)
        {
            var values = await Task.WhenAll(Enumerable.Range(0, Keys).Select(k => node.Gateway.ReadAsync($"k{k}")));
            Assert.All(values, found => Assert.Equal(value, found));
        }
    }
}
