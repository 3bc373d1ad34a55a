using System.Diagnostics;
using Flotilla.Client;
using Flotilla.Contracts;

namespace Flotilla.Local;

/// <summary>
/// A real cluster for a test: a process for each node, on loopback addresses of its own, with its data in a temporary folder. Disposing
/// of it ends the nodes and deletes the data. Change a node from one thread at a time.
/// </summary>
public sealed class FlotillaCluster : IAsyncDisposable
{
    private static readonly TimeSpan WaitTimeout = TimeSpan.FromMinutes(2);
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(50);

    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("flotilla-");
    private readonly string[] _flags;

    private FlotillaCluster(int nodes, string[] flags)
    {
        Nodes = [.. Enumerable.Range(1, nodes).Select(number => new FlotillaNode($"n{number}", RedisFlagIn(flags)))];
        _flags = ["--initial-cluster-token", _folder.Name, "--bootstrap-after", "0s", .. flags];
        Database = FlotillaDatabase.Connect(ConnectionString);
    }

    /// <summary>The nodes, also those that were killed.</summary>
    public IReadOnlyList<FlotillaNode> Nodes { get; }

    /// <summary>The present addresses of all nodes, for the application under test.</summary>
    public string ConnectionString => string.Join(',', Nodes.Select(static node => node.Address));

    /// <summary>The Redis addresses of all nodes, for StackExchange.Redis. Each node serves all keys.</summary>
    public string RedisConnectionString => string.Join(',', Nodes.Select(static node => node.RedisAddress));

    /// <summary>A connection for the test itself. It is closed with the cluster.</summary>
    public FlotillaDatabase Database { get; }

    /// <summary>Starts a cluster, and waits until it serves.</summary>
    /// <param name="nodes">The number of nodes, 1 to 9.</param>
    /// <param name="flags">More flags of <c>flotilla node</c>, such as <c>["--shards", "8"]</c>.</param>
    /// <param name="cancel">Ends the wait, and the nodes.</param>
    /// <exception cref="InvalidOperationException">A node has ended, or is not ready in two minutes. The message has its log.</exception>
    public static async Task<FlotillaCluster> StartAsync(
        int nodes = 3, IEnumerable<string>? flags = null, CancellationToken cancel = default)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(nodes, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(nodes, 9);
        string[] given = [.. flags ?? []];
        if (nodes > 1 && HostPort.TryParse(RedisFlagIn(given), out var redis, out _) && redis.Port != 0)
        {
            throw new ArgumentException("Several nodes can't share the address of --resp. Each has its own RedisAddress.", nameof(flags));
        }

        var cluster = new FlotillaCluster(nodes, given);
        try
        {
            await cluster.RestartAsync(cluster.Nodes, atNewAddresses: false, cancel);
            return cluster;
        }
        catch (Exception)
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    /// <summary>Waits until a running node says that it leads the shard of a key, and returns it.</summary>
    /// <exception cref="TimeoutException">None does within two minutes.</exception>
    public async Task<FlotillaNode> LeaderOfAsync(FlotillaBytes key, CancellationToken cancel = default)
    {
        var slot = KeySlot.Of(key.Memory.Span);
        for (var began = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(began) < WaitTimeout; await Task.Delay(Pause, cancel))
        {
            foreach (var node in Nodes.Where(static node => node.IsRunning))
            {
                using var client = ClientOf(node);
                var shards = (await client.ConfigAsync(cancel)).Document?.Shards ?? [];
                if (shards.Any(shard => shard.Leader == node.Name && shard.Ranges.Any(range => range[0] <= slot && slot <= range[1])))
                {
                    return node;
                }
            }
        }

        throw new TimeoutException($"No node leads the shard of '{key}'. Does a majority run?");
    }

    /// <summary>Ends a node without warning, as <c>kill -9</c> does. Its data stays.</summary>
    public Task KillAsync(FlotillaNode node) => Own(node).KillAsync();

    /// <summary>Starts a node again with its data, and waits until it serves. That needs a majority.</summary>
    public Task RestartAsync(FlotillaNode node, CancellationToken cancel = default) => RestartAsync([node], atNewAddresses: false, cancel);

    /// <summary>Starts several nodes again with their data, and waits until they serve.</summary>
    /// <param name="nodes">The nodes. Running ones are killed first.</param>
    /// <param name="atNewAddresses">Gives them other addresses, as containers get.</param>
    /// <param name="cancel">Ends the wait.</param>
    public async Task RestartAsync(IReadOnlyList<FlotillaNode> nodes, bool atNewAddresses = false, CancellationToken cancel = default)
    {
        foreach (var node in nodes)
        {
            await KillAsync(node);
            node.Address = atNewAddresses ? FlotillaNode.FreeAddress() : node.Address;
        }

        var members = string.Join(',', Nodes.Select(static node => $"{node.Name}={node.Rpc}"));
        foreach (var node in nodes)
        {
            node.Start(_folder.FullName, ["--initial-cluster", members, .. _flags]);
        }

        foreach (var node in nodes)
        {
            await UntilReadyAsync(node, cancel);
        }
    }

    /// <summary>Stops a node without closing its connections, as a hung machine does.</summary>
    public void Suspend(FlotillaNode node) => Own(node).SetPaused(true);

    /// <summary>Lets a suspended node continue.</summary>
    public void Resume(FlotillaNode node) => Own(node).SetPaused(false);

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        Database.Dispose();
        await Task.WhenAll(Nodes.Select(KillAsync));
        if (Directory.Exists(_folder.FullName))
        {
            _folder.Delete(recursive: true);
        }
    }

    /// <summary>The value of <c>--resp</c>; null if the flags have none.</summary>
    private static string? RedisFlagIn(string[] flags) =>
        flags.SelectMany(static flag => flag.Split('=', 2)).SkipWhile(static word => word != "--resp").ElementAtOrDefault(1);

    private static FlotillaClient ClientOf(FlotillaNode node) =>
        new(new FlotillaClientOptions { Endpoints = [node.Address], Timeout = TimeSpan.FromMilliseconds(500) });

    private static async Task UntilReadyAsync(FlotillaNode node, CancellationToken cancel)
    {
        using var client = ClientOf(node);
        for (var began = Stopwatch.GetTimestamp(); !await client.IsReadyAsync(cancel); await Task.Delay(Pause, cancel))
        {
            if (!node.IsRunning || Stopwatch.GetElapsedTime(began) > WaitTimeout)
            {
                var state = node.IsRunning ? "is not ready" : "has ended";
                await node.KillAsync();
                throw new InvalidOperationException($"Node {node.Name} {state}. Its log:\n{node.Log}");
            }
        }
    }

    private FlotillaNode Own(FlotillaNode node) =>
        Nodes.Contains(node) ? node : throw new ArgumentException("The node belongs to another cluster.", nameof(node));
}
