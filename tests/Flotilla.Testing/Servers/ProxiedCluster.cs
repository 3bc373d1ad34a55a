using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Node;
using Flotilla.Simulation.WholeNodes;
using Flotilla.Testing.Machines;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Testing.Servers;

/// <summary>Simulated nodes, each behind a <see cref="NodeProxy"/>. Leaders stay where they are.</summary>
public sealed class ProxiedCluster : IAsyncDisposable
{
    private readonly List<NodeProxy> _proxies = [];

    private ProxiedCluster(SteppedCluster nodes) => Nodes = nodes;

    public SteppedCluster Nodes { get; }

    /// <summary>The addresses of all proxies.</summary>
    public IReadOnlyList<HostPort> Endpoints => _proxies.ConvertAll(static proxy => proxy.Address);

    /// <summary>The proxy of <c>n1</c> has the index 0.</summary>
    public NodeProxy this[int node] => _proxies[node];

    /// <param name="nodes">The number of nodes.</param>
    /// <param name="shards">The number of shards.</param>
    /// <param name="clock">The clock of the clients; null for a new one that skips pauses.</param>
    /// <param name="tls">What the proxies show and trust; null for no TLS.</param>
    /// <param name="change">Changes the flags of each node.</param>
    public static async Task<ProxiedCluster> StartAsync(
        int nodes, int shards, ManualClock? clock = null, Credentials? tls = null, Func<NodeOptions, NodeOptions>? change = null)
    {
        var cluster = new ProxiedCluster(new SteppedCluster(nodes, shards, clock, change));
        for (var node = 0; node < nodes; node++)
        {
            cluster._proxies.Add(new NodeProxy(cluster.Nodes, node, tls));
            await cluster[node].ListenAsync();
        }

        return cluster;
    }

    /// <summary>Lets virtual time pass until a condition is true, for at most so many seconds.</summary>
    public Task WithinAsync(double seconds, Func<SimulatedCluster, bool> condition, string what) =>
        Nodes.RunAsync(nodes => Claim.WithinAsync(seconds, () => condition(nodes), what));

    /// <summary>Makes a node the leader of a shard, and waits until all nodes know it.</summary>
    public async Task LeadAsync(int node, int shard = 1)
    {
        var id = SimulatedCluster.Id(node);
        var answer = await Nodes.RunAsync(nodes => nodes[node].Changes.TransferAsync(new ShardId(shard), id, TimeSpan.FromSeconds(10)));
        Assert.Equal(ChangeCode.Done, answer.Code);
        await WithinAsync(1, nodes => nodes.Running.All(one => nodes[one].Gateway.Status.Shards[shard - 1].Leader == id), $"{id} leads");
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var proxy in _proxies)
        {
            await proxy.DisposeAsync();
        }
    }
}
