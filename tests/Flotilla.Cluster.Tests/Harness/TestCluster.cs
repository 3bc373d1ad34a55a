using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Launcher;

namespace Flotilla.Cluster.Tests.Harness;

/// <summary>Runs the nodes of a cluster as processes, each with its own ports and data directory.</summary>
internal sealed class TestCluster : IAsyncDisposable
{
    private readonly string _folder = Directory.CreateTempSubdirectory("flotilla-cluster-").FullName;
    private readonly string[] _flags;
    private readonly List<TestNode> _others = [];

    /// <summary>Plans a cluster whose nodes have these flags, and does not start it yet.</summary>
    public TestCluster(int nodes, params string[] flags)
    {
        Needs.Linux();
        Nodes = [.. Enumerable.Range(1, nodes).Select(static i => new TestNode($"n{i}"))];
        _flags = [.. NodeCommand.InitialCluster(Nodes.Select(CommandOf)), .. flags];
    }

    public IReadOnlyList<TestNode> Nodes { get; }

    public IReadOnlyList<HostPort> Endpoints => [.. Nodes.Select(static node => node.Http)];

    /// <summary>Starts these nodes, or all, and waits until they are ready.</summary>
    public Task StartAsync(params TestNode[] nodes) => Task.WhenAll((nodes is [] ? Nodes : nodes).Select(node =>
    {
        Start(node);
        return node.ReadyAsync();
    }));

    /// <summary>Starts a node's process.</summary>
    public void Start(TestNode node) => Start(node, _flags);

    /// <summary>Starts another node with this program, which asks a running one to let it join.</summary>
    public TestNode Join(TestNode contact, string program)
    {
        _others.Add(new TestNode("joining") { Program = program });
        StartJoining(_others[^1], contact);
        return _others[^1];
    }

    /// <summary>Starts the process of a node that is not among the first ones.</summary>
    public void StartJoining(TestNode node, TestNode contact) => Start(node, ["--join", $"{contact.Rpc}"]);

    /// <summary>Starts a router under another program, and waits until it serves.</summary>
    public async Task<TestNode> StartRouterAsync(string[] under, params string[] flags)
    {
        var router = new TestNode("router") { Under = under };
        _others.Add(router);
        router.Start(["router", "--listen", $"{router.Http}", "--nodes", string.Join(',', Endpoints), .. flags], _folder);
        await router.ReadyAsync();
        return router;
    }

    /// <summary>Runs a command of the command line against all nodes.</summary>
    public (int ExitCode, string Output, string Error) Flotilla(params string[] args) =>
        Shell.Run("dotnet", [Shell.Cli, .. args, "--endpoint", string.Join(',', Endpoints)]);

    /// <summary>The options of a client of all nodes that does not give up while the cluster recovers from a fault.</summary>
    public FlotillaClientOptions Options => new()
    {
        Endpoints = Endpoints,
        Spread = true,
        Timeout = TimeSpan.FromSeconds(60),
        ReadAttemptTimeout = TimeSpan.FromSeconds(5),
    };

    public string DataDir(TestNode node) => Path.Combine(_folder, node.Id);

    public async Task<ConfigDocument> ConfigAsync()
    {
        using var client = new FlotillaClient(Options);
        return (await client.ConfigAsync()).Document ?? throw new InvalidOperationException("no node answers /config");
    }

    /// <summary>Waits until every shard is open in its mode.</summary>
    public Task OpenAsync() => Eventually.IsTrueAsync(
        async () => (await ConfigAsync()).Shards.All(static s => s.Open != false), "every shard is open in its mode");

    /// <summary>Waits until a running node leads a shard, and returns it.</summary>
    public async Task<TestNode> LeaderAsync(int shard)
    {
        TestNode? leader = null;
        await Eventually.IsTrueAsync(
            async () =>
            {
                var id = (await ConfigAsync()).Shards.SingleOrDefault(s => s.Id == shard)?.Leader;
                return (leader = Nodes.SingleOrDefault(n => n.Id == id && n.IsRunning)) is not null;
            },
            $"shard {shard} has a leader");
        return leader!;
    }

    /// <summary>Waits until all replicas of all shards have applied the same index.</summary>
    public Task ConvergedAsync() => Eventually.IsTrueAsync(
        async () =>
        {
            var all = await Task.WhenAll(Nodes.Select(static node => node.StatusAsync()));
            return all.All(a => a is not null)
                && all.SelectMany(a => a!.Shards).GroupBy(s => s.Shard).All(g =>
                    g.Count() == g.First().Voters.Count && g.Select(s => (s.LastApplied, s.Keys, s.Bytes)).Distinct().Count() == 1);
        },
        "all replicas have applied the same");

    public async ValueTask DisposeAsync()
    {
        await Task.WhenAll(_others.Concat(Nodes).Select(static node => node.KillAsync()));
        Directory.Delete(_folder, recursive: true);
    }

    private NodeCommand CommandOf(TestNode node) => new(node.Id, $"{node.Http}", $"{node.Rpc}", DataDir(node));

    private void Start(TestNode node, string[] flags) => node.Start(CommandOf(node).With(flags), _folder);
}
