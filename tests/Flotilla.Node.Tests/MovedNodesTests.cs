using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards;
using static Flotilla.Simulation.WholeNodes.SimulatedCluster;

namespace Flotilla.Node.Tests;

/// <summary>Nodes restart under other addresses than those that they know of each other.</summary>
public sealed class MovedNodesTests
{
    private static readonly int[] All = [0, 1, 2, 3];
    private readonly SimulatedCluster _cluster = Make(3);

    [SimulatedFact(Seeds = "1")]
    public async Task Nodes_that_all_moved_find_each_other_by_what_their_flags_say_now_and_a_router_follows()
    {
        await BeginAsync();

        // The router has a host name, which still leads to a node.
        var (process, router) = await _cluster.StartRouterAsync(o => o with { Nodes = [_cluster[0].Http with { Host = "n1" }] });
        var gateway = WholeNode.In(process, router.Gateway);
        Assert.Equal("v", await gateway.ReadAsync("k"));
        await MoveAllAsync();
        await ComeBackAsync();
        Assert.Equal("v", await gateway.ReadAsync("k"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Nodes_that_all_moved_find_each_other_by_the_address_of_any_one()
    {
        await BeginAsync();
        await MoveAllAsync();

        // The last node joined later, so no --initial-cluster ever named it.
        Array.ForEach(All, i => _cluster.Change(i, options => options with { InitialCluster = [], Join = _cluster[i == 1 ? 3 : 1].Rpc }));
        await ComeBackAsync();
    }

    [SimulatedFact(Seeds = "1")]
    public async Task An_address_that_is_another_nodes_by_now_or_was_misspelt_disconnects_nobody()
    {
        await BeginAsync();
        await _cluster.InTurnAsync(static node => node.StopAsync());
        var before = Array.ConvertAll(All, i => (_cluster[i].Host.Address, Rpc: $"{_cluster[i].Rpc}"));

        // Each node takes the address of the next one. Its flags give the old addresses of the others, and its own old one for the next
        // node. On the third node the other addresses lead nowhere.
        foreach (var (i, next) in All.Select(static i => (i, (i + 1) % 4)))
        {
            string Advertised(int n) => n == i ? before[next].Rpc : n == next ? before[i].Rpc : i == 2 ? $"n1:{n + 1}" : before[n].Rpc;
            _cluster.Move(i, before[next].Address);
            _cluster.Change(i, o => o with { InitialCluster = [.. All.Select(n => new ClusterMember(Id(n), Advertised(n)))], Join = null });
        }

        await ComeBackAsync();
    }

    [SimulatedFact(Seeds = "1")]
    public async Task An_address_that_another_cluster_has_by_now_is_left_alone()
    {
        await BeginAsync();
        var (address, other) = (_cluster[1].Host.Address, Make(1, shards: 1));
        await MoveAllAsync();
        other.Move(0, address);
        other.Change(0, static options => options with { NodeId = Id(1), InitialCluster = [new(Id(1), $"{options.Rpc}")] });
        await other[0].StartAsync();
        await ComeBackAsync();
        await Claim.ThroughoutAsync(3, () => other[0].Gateway.Status.Nodes is [_], "the other cluster knows only itself");
    }

    /// <summary>Three first nodes and one that joined later, with a record.</summary>
    private async Task BeginAsync()
    {
        await _cluster.StartAllAsync();
        await (await _cluster.JoinThroughAsync(0)).Gateway.WriteAsync("k", "v");
        await _cluster.AreConnectedAsync();
    }

    /// <summary>Stops all nodes, gives them new addresses, and changes all flags accordingly.</summary>
    private async Task MoveAllAsync()
    {
        await _cluster.InTurnAsync(static node => node.StopAsync());
        Array.ForEach(All, i => _cluster.Move(i));
        ClusterMember[] members = [.. All.Select(i => new ClusterMember(Id(i), $"{_cluster[i].Rpc}"))];
        Array.ForEach(All, i => _cluster.Change(i, options => options with { InitialCluster = members, Join = null }));
    }

    private async Task ComeBackAsync()
    {
        await _cluster.InTurnAsync(static node => node.StartAsync());
        await _cluster.AllSeeAsync(
            3, // A connect to an old address may get no answer for two seconds.
            status => status.Nodes.Select(static node => (node.Node, node.Rpc, node.Alive))
                .SequenceEqual(All.Select(i => (Id(i), $"{_cluster[i].Rpc}", true))),
            "all four are connected at their new addresses");
        await _cluster.InTurnAsync(static async node => Assert.Equal("v", await node.Gateway.ReadAsync("k")));
    }
}
