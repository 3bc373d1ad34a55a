using System.Net;
using System.Text;
using Flotilla.Contracts;
using Flotilla.Machines;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Server;
using Flotilla.Shards;
using Flotilla.Shards.Requests;
using Flotilla.Storage;
using Flotilla.Testing;
using Flotilla.Testing.Machines;
using Flotilla.Topology;

namespace Flotilla.Simulation.WholeNodes;

/// <summary>
/// Whole nodes in the current <see cref="SimulatedWorld"/>, each on a host of its own, with all four ports. They keep their leaders spread,
/// so that any node that a story kills or partitions leads a shard. The world stops them after the story.
/// </summary>
public sealed class SimulatedCluster
{
    private readonly List<WholeNode> _nodes = [];

    private SimulatedCluster() => World.AtEnd(() => Task.WhenAll(_nodes.Select(static node => node.KillAsync())));

    /// <summary>The simulated world that the cluster runs in.</summary>
    public SimulatedWorld World { get; } = SimulatedWorld.Current;

    /// <summary>What its processes have logged.</summary>
    public ClusterLog Log { get; } = new();

    /// <summary>How many nodes it has, running or not.</summary>
    public int Count => _nodes.Count;

    /// <summary>The indexes of the nodes that run.</summary>
    public IEnumerable<int> Running => Enumerable.Range(0, Count).Where(node => this[node].Runs);

    /// <summary>The node <c>n1</c> has the index 0.</summary>
    public WholeNode this[int node] => _nodes[node];

    /// <summary>The name of a node.</summary>
    public static NodeId Id(int node) => new($"n{node + 1}");

    /// <summary>Makes the first nodes of a cluster. None runs yet.</summary>
    public static SimulatedCluster Make(int nodes, int shards = 3, int replicas = 3, Func<NodeOptions, NodeOptions>? change = null)
    {
        var cluster = new SimulatedCluster();
        var members = Enumerable.Range(0, nodes).Select(_ => cluster[cluster.Add(contact: null)].Options)
            .Select(static options => new ClusterMember(options.NodeId, options.Rpc.ToString())).ToArray();
        foreach (var node in cluster._nodes)
        {
            node.Options = node.Options with { InitialCluster = members, Shards = shards, Replicas = replicas };
            node.Options = change?.Invoke(node.Options) ?? node.Options;
        }

        return cluster;
    }

    /// <summary>Starts a cluster, and waits until all voters take part and all nodes know the leaders.</summary>
    public static async Task<SimulatedCluster> StartAsync(
        int nodes, int shards = 3, int replicas = 3, Func<NodeOptions, NodeOptions>? change = null)
    {
        var cluster = Make(nodes, shards, replicas, change);
        await cluster.StartAllAsync();
        await Claim.WithinAsync(
            3,
            () => cluster.HasLeaders() && cluster._nodes.TrueForAll(
                static node => node.Gateway.Status.Local.All(static replica => replica is { Admitted: true, Awaited: null or [] })),
            "a new cluster serves");
        return cluster;
    }

    /// <summary>Starts all nodes at once. The start of an empty first node ends only when all first nodes run.</summary>
    public Task StartAllAsync() => Task.WhenAll(_nodes.Select(static node => node.StartAsync()));

    /// <summary>Makes another node. Returns its index; it does not run yet.</summary>
    /// <param name="contact">The node through which it joins; null if it waits until a member adds it.</param>
    /// <param name="change">Changes its flags.</param>
    public int Add(int? contact, Func<NodeOptions, NodeOptions>? change = null)
    {
        var (id, host) = (Id(Count), World.AddHost(Id(Count).Value));
        var options = At(host, new NodeOptions
        {
            NodeId = id,
            Http = default,
            Rpc = default,
            DataDir = "/data",
            InitialCluster = [],
            Join = contact is { } member ? this[member].Rpc : null,
            SpreadsLeaders = true,
            Wal = new WalOptions { SegmentBytes = 256 << 10 },
        });
        _nodes.Add(new WholeNode(host, change?.Invoke(options) ?? options, Log));
        return Count - 1;
    }

    /// <summary>Makes a second process of a node on another host, with a copy of its disk. Returns its index; it does not run.</summary>
    public int Copy(int node)
    {
        var copy = this[Add(contact: null)];
        (copy.Host.Disk, copy.Options) = (this[node].Host.Disk.Copy(), At(copy.Host, this[node].Options));
        return Count - 1;
    }

    /// <summary>Gives the host of a node that does not run a new address, or this one. The flags of other nodes stay.</summary>
    public void Move(int node, IPAddress? to = null)
    {
        this[node].Host.Address = to ?? World.NewAddress();
        Change(node, options => At(this[node].Host, options));
    }

    /// <summary>Changes the flags for the next start of a node.</summary>
    public void Change(int node, Func<NodeOptions, NodeOptions> change) => this[node].Options = change(this[node].Options);

    /// <summary>Starts a router for these nodes, on a host of its own.</summary>
    public async Task<(SimulatedProcess Process, RouterHost Router)> StartRouterAsync(Func<RouterOptions, RouterOptions>? change = null)
    {
        var process = World.AddHost("router").Start();
        var options = new RouterOptions
        {
            Listen = new HostPort($"{process.Host.Address}", 3000),
            Nodes = [.. _nodes.Select(static node => node.Http)],
        };
        var router = await process.Pool.Run(() => RouterHost.StartAsync(change?.Invoke(options) ?? options, Log.Of(process)));
        World.AtEnd(() =>
        {
            process.Kill();
            return process.Pool.Run(() => router.DisposeAsync().AsTask());
        });
        return (process, router);
    }

    /// <summary>An HTTP client of the story for a node.</summary>
    public HttpClient HttpTo(int node) => HttpTo(this[node].Http);

    /// <summary>An HTTP client of the story for any address.</summary>
    public static HttpClient HttpTo(HostPort address)
    {
        var http = Machine.Current.HttpClient(TimeSpan.FromSeconds(2), credentials: null);
        http.BaseAddress = new Uri($"http://{address}");
        return http;
    }

    /// <summary>A Redis client of the story for a node.</summary>
    /// <param name="node">The node.</param>
    /// <param name="isCluster">The port that speaks Redis Cluster.</param>
    /// <param name="protocol">The version of the protocol, 2 or 3.</param>
    public Task<RedisConnection> RedisToAsync(int node, bool isCluster = false, int protocol = 2) =>
        RedisConnection.OpenAsync((isCluster ? this[node].Options.RespCluster : this[node].Options.Resp)!.Value, protocol);

    /// <summary>Drops all packets between a node and the other nodes, until <see cref="SimulatedTcp.HealAll"/>.</summary>
    public void Isolate(int node) =>
        _nodes.FindAll(other => other != this[node]).ForEach(other => World.Network.Partition(this[node].Host, other.Host));

    /// <summary>The running node that leads a shard in the highest term, by its own word; -1 for none.</summary>
    public int LeaderOf(ShardId shard) => Running
        .SelectMany(node => this[node].Gateway.Status.Local
            .Where(replica => replica.Shard == shard && replica.Role == Role.Leader).Select(replica => (Node: node, replica.Term)))
        .OrderByDescending(static leader => leader.Term.Value).Select(static leader => leader.Node).FirstOrDefault(-1);

    /// <summary>Every running node knows a running leader of every shard.</summary>
    public bool HasLeaders() => Running.All(node => this[node].Gateway.Status.Shards
        .All(shard => shard.State == "retired" || Running.Any(leader => this[leader].Options.NodeId == shard.Leader)));

    private static NodeOptions At(SimulatedHost host, NodeOptions options) => options with
    {
        Http = new HostPort($"{host.Address}", 8001),
        Rpc = new HostPort($"{host.Address}", 50051),
        Resp = new HostPort($"{host.Address}", 6379),
        RespCluster = new HostPort($"{host.Address}", 7000),
    };
}

/// <summary>Calls a gateway with text.</summary>
public static class GatewayText
{
    public static ReadOnlyMemory<byte> Bytes(string text) => Encoding.UTF8.GetBytes(text);

    public static string Text(ReadOnlyMemory<byte> bytes) => Encoding.UTF8.GetString(bytes.Span);

    /// <summary>One put, with any result.</summary>
    public static ValueTask<Answer> PutAsync(this IGateway gateway, string key, string value, CallOptions? options = null) =>
        gateway.ExecuteAsync(Command.Put(Bytes(key), Bytes(value)), options ?? CallOptions.Default);

    /// <summary>One put that must succeed.</summary>
    public static async Task WriteAsync(this IGateway gateway, string key, string value, CallOptions? options = null)
    {
        if (await gateway.PutAsync(key, value, options) is { Result.Code: not ResultCode.Ok } answer)
        {
            throw new ClaimException($"put {key}: {answer.Result.Code} {answer.Detail}");
        }
    }

    /// <summary>One get that must succeed; null for a missing key.</summary>
    public static async Task<string?> ReadAsync(this IGateway gateway, string key, CallOptions? options = null)
    {
        var answer = await gateway.GetAsync(Bytes(key), options ?? CallOptions.Default);
        return answer.Result.Code switch
        {
            ResultCode.Ok => Text(answer.Result.Value),
            ResultCode.NotFound => null,
            _ => throw new ClaimException($"get {key}: {answer.Result.Code} {answer.Detail}"),
        };
    }
}
