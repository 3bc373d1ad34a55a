using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Server;
using Flotilla.Shards;
using Flotilla.Storage;
using Flotilla.Topology;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>
/// Real nodes in this process, on free loopback ports, each with its own directory. They keep their leaders spread, so that any node
/// that a test kills or cuts off leads a shard, and slots move between nodes.
/// </summary>
internal sealed class TestCluster : IAsyncDisposable
{
    private static int _lastPort = Random.Shared.Next(12_000);

    private readonly string _root = Directory.CreateTempSubdirectory("flotilla-node-").FullName;
    private NodeOptions[] _options;
    private NodeHost?[] _hosts;

    private TestCluster(NodeOptions[] options)
    {
        _options = options;
        _hosts = new NodeHost?[options.Length];
    }

    public int Count => _options.Length;

    /// <summary>What the nodes logged.</summary>
    public TestLog Log { get; } = new();

    public NodeHost this[int node] => _hosts[node] ?? throw new InvalidOperationException($"Node {node} does not run.");

    public IEnumerable<int> Running => Enumerable.Range(0, Count).Where(i => _hosts[i] is not null);

    /// <summary>For tests in which no election may happen: a busy machine stalls a node for less than this election timeout.</summary>
    public static NodeOptions Calm(NodeOptions options) =>
        options with { Replica = options.Replica with { Raft = options.Replica.Raft with { ElectionTimeoutMs = 3000 } } };

    public static TestCluster Make(int nodes, int shards = 3, int replicas = 3, Func<NodeOptions, NodeOptions>? change = null)
    {
        var ports = FreePorts(nodes * 2);
        var members = Enumerable.Range(0, nodes).Select(i => new ClusterMember(Id(i), $"127.0.0.1:{ports[i]}")).ToArray();
        var options = new NodeOptions[nodes];
        var cluster = new TestCluster(options);
        for (var i = 0; i < nodes; i++)
        {
            options[i] = new NodeOptions
            {
                NodeId = Id(i),
                Http = new HostPort("127.0.0.1", ports[nodes + i]),
                Rpc = new HostPort("127.0.0.1", ports[i]),
                DataDir = Path.Combine(cluster._root, Id(i).Value),
                InitialCluster = members,
                Shards = shards,
                Replicas = replicas,
                SpreadsLeaders = true,
                Wal = new WalOptions { SegmentBytes = 4 << 20 },
            };
            options[i] = change?.Invoke(options[i]) ?? options[i];
        }

        return cluster;
    }

    public static async Task<TestCluster> StartAsync(
        int nodes, int shards = 3, int replicas = 3, Func<NodeOptions, NodeOptions>? change = null)
    {
        var cluster = Make(nodes, shards, replicas, change);
        for (var i = 0; i < nodes; i++)
        {
            await cluster.StartNodeAsync(i);
        }

        await cluster.LeadersAsync();
        await cluster.VotersAsync();
        return cluster;
    }

    public static NodeId Id(int node) => new($"n{node + 1}");

    public NodeOptions OptionsOf(int node) => _options[node];

    public void Change(int node, Func<NodeOptions, NodeOptions> change) => _options[node] = change(_options[node]);

    public async Task StartNodeAsync(int node, Func<IDisk, IDisk>? wrapDisk = null) =>
        _hosts[node] = await NodeHost.StartAsync(_options[node], Log, wrapDisk, TestContext.Current.CancellationToken);

    /// <summary>Begins to start a node, which stays at reading its log. The returned function lets it finish its start.</summary>
    public async Task<Func<Task>> BeginStartAsync(int node)
    {
        TrickyDisk? disk = null;
        var starting = StartNodeAsync(node, inner =>
        {
            var held = new TrickyDisk(inner);
            held.HoldSyncs();
            return disk = held;
        });
        await Eventually.IsTrueAsync(() => disk is not null, "it reads its log");
        return () =>
        {
            disk!.ReleaseSyncs();
            return starting;
        };
    }

    /// <summary>Makes another node that joins the cluster through a running one. Returns its index; it does not run yet.</summary>
    public int Add(int? contact, Func<NodeOptions, NodeOptions>? change = null)
    {
        var node = Count;
        var ports = FreePorts(2);
        var options = new NodeOptions
        {
            NodeId = Id(node),
            Http = new HostPort("127.0.0.1", ports[1]),
            Rpc = new HostPort("127.0.0.1", ports[0]),
            DataDir = Path.Combine(_root, Id(node).Value),
            InitialCluster = [],
            Join = contact is { } member ? _options[member].Rpc : null,
            SpreadsLeaders = true,
            Wal = new WalOptions { SegmentBytes = 4 << 20 },
        };
        _options = [.. _options, change?.Invoke(options) ?? options];
        Array.Resize(ref _hosts, Count);
        return node;
    }

    /// <summary>Makes another node that waits until a member adds it. Returns its index; it does not run yet.</summary>
    public int AddWaiting() => Add(contact: null);

    /// <summary>Gives every node new addresses, and changes all flags accordingly.</summary>
    public void MoveAll()
    {
        var ports = FreePorts(Count * 2);
        var members = _options.Select((options, i) => new ClusterMember(options.NodeId, $"127.0.0.1:{ports[i]}")).ToArray();
        for (var i = 0; i < Count; i++)
        {
            _options[i] = _options[i] with
            {
                Http = new HostPort("127.0.0.1", ports[Count + i]),
                Rpc = new HostPort("127.0.0.1", ports[i]),
                InitialCluster = members,
                Join = null,
            };
        }
    }

    /// <summary>
    /// Makes a second process of a node, with new addresses and a copy of the present data directory. Returns
    /// its index; it does not run yet.
    /// </summary>
    public int Copy(int node)
    {
        var copy = Add(
            contact: null,
            options => _options[node] with { Http = options.Http, Rpc = options.Rpc, DataDir = Path.Combine(_root, $"copy{Count}") });
        CopyDirectory(_options[node].DataDir, _options[copy].DataDir);
        return copy;
    }

    /// <summary>Copies a data directory as <c>cp -a</c> would, except for the lock, which this process may hold.</summary>
    public static void CopyDirectory(string from, string to)
    {
        foreach (var file in Directory.EnumerateFiles(from, "*", SearchOption.AllDirectories)
            .Where(static file => Path.GetFileName(file) is not "lock" && Path.GetExtension(file) is not ".tmp"))
        {
            var target = Path.Combine(to, Path.GetRelativePath(from, file));
            Directory.CreateDirectory(Path.GetDirectoryName(target)!);
            using var source = new FileStream(file, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete);
            using var copy = File.Create(target);
            source.CopyTo(copy);
        }
    }

    /// <summary>Ends a node as a crash would.</summary>
    public async Task KillAsync(int node)
    {
        await this[node].AbortAsync();
        _hosts[node] = null;
    }

    /// <summary>Ends a node in good order.</summary>
    public async Task StopAsync(int node)
    {
        await this[node].StopAsync();
        _hosts[node] = null;
    }

    /// <summary>The index of the node that says that it leads a shard.</summary>
    public int LeaderOf(ShardId shard)
    {
        foreach (var i in Running)
        {
            if (this[i].Gateway.View.Local.Any(r => r.Shard == shard && r.Role == Role.Leader))
            {
                return i;
            }
        }

        return -1;
    }

    /// <summary>Waits until a node says that it leads a shard: on a busy machine an election may be needed at any moment.</summary>
    public async Task<int> LeaderAsync(ShardId shard)
    {
        var leader = -1;
        await Eventually.IsTrueAsync(() => (leader = LeaderOf(shard)) >= 0, $"some node leads shard {shard}");
        return leader;
    }

    /// <summary>Waits until every running node knows a living leader of every shard.</summary>
    public Task LeadersAsync() => Eventually.IsTrueAsync(
        () => Running.All(i => this[i].Gateway.View.Shards.All(s => !s.Leader.IsNone && Running.Any(r => Id(r) == s.Leader))),
        "every shard has a leader that all know");

    /// <summary>
    /// Waits until every replica of every running node takes part. A replica that began empty does so only after enough others have said
    /// that they are empty too, so none may be killed before.
    /// </summary>
    public Task VotersAsync() => Eventually.IsTrueAsync(
        () => Running.All(i => this[i].Gateway.View.Local.All(r => r is { Admitted: true, Awaited: null or [] })), "every voter may vote");

    public async ValueTask DisposeAsync()
    {
        // Only a test that has failed shows its output.
        foreach (var (_, id, text) in Log.Lines.TakeLast(100))
        {
            TestContext.Current.TestOutputHelper?.WriteLine($"{id.Id} {text}");
        }

        foreach (var host in _hosts)
        {
            if (host is not null)
            {
                await host.AbortAsync();
            }
        }

        Directory.Delete(_root, recursive: true);
    }

    /// <summary>
    /// Free ports below 32768, where the system's range for outgoing connections begins. A connection of any test could take a port of that
    /// range while its node does not listen.
    /// </summary>
    private static int[] FreePorts(int count)
    {
        var ports = new int[count];
        for (var i = 0; i < count;)
        {
            // Each port is used once in this process. The first one is random, as other processes do the same.
            var port = 20_000 + (int)((uint)Interlocked.Increment(ref _lastPort) % 12_000);
            using var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            try
            {
                socket.Bind(new IPEndPoint(IPAddress.Loopback, port));
                ports[i++] = port;
            }
            catch (SocketException)
            {
                // The port is in use: try the next one.
            }
        }

        return ports;
    }
}

/// <summary>Calls a gateway with text.</summary>
internal static class PatientCalls
{
    /// <summary>Reads until there is an answer: a shard may have no leader for a moment, and longer on a busy machine.</summary>
    public static async Task<string?> ReadSurelyAsync(this IGateway gateway, string key)
    {
        var deadline = DateTime.UtcNow.AddSeconds(60);
        while (true)
        {
            var answer = await gateway.GetAsync(Bytes(key), CallOptions.Default);
            if (answer.Result.Code is ResultCode.Ok or ResultCode.NotFound)
            {
                return answer.Result.Code == ResultCode.Ok ? Text(answer.Result.Value) : null;
            }

            Assert.True(DateTime.UtcNow < deadline, $"get {key}: {answer.Result.Code} {answer.Detail}");
        }
    }

    /// <summary>Writes until the write has surely succeeded. May write more than once.</summary>
    public static async Task PutSurelyAsync(this IGateway gateway, string key, string value)
    {
        var deadline = DateTime.UtcNow.AddSeconds(120);
        while (true)
        {
            var answer = await gateway.PutAsync(key, value);
            if (answer.Result.Code == ResultCode.Ok)
            {
                return;
            }

            Assert.True(DateTime.UtcNow < deadline, $"put {key}: {answer.Result.Code} {answer.Detail}");
        }
    }
}
