using System.Diagnostics;
using Flotilla.Client;
using Flotilla.Contracts;

namespace Flotilla.Local;

/// <summary>
/// A real Flotilla cluster for integration tests. Each node is a separate process on a loopback address, with its data in a temporary
/// directory. Disposing of the cluster stops the nodes and deletes the data. Do not control the same node from several threads at once.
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

    /// <summary>Gets all nodes, including those that have been killed.</summary>
    public IReadOnlyList<FlotillaNode> Nodes { get; }

    /// <summary>Gets a connection string with the current addresses of all nodes, for the application under test.</summary>
    public string ConnectionString => string.Join(',', Nodes.Select(static node => node.Address));

    /// <summary>Gets a StackExchange.Redis connection string with the Redis addresses of all nodes. Each node serves all keys.</summary>
    public string RedisConnectionString => string.Join(',', Nodes.Select(static node => node.RedisAddress));

    /// <summary>Gets a connection that the test itself can use. It is disposed of together with the cluster.</summary>
    public FlotillaDatabase Database { get; }

    /// <summary>Starts a cluster and waits until it is ready for requests.</summary>
    /// <param name="nodes">The number of nodes, from 1 to 9. The default is 3.</param>
    /// <param name="flags">Additional flags for <c>flotilla node</c>, such as <c>["--shards", "8"]</c>; null for none.</param>
    /// <param name="cancel">Cancels the wait and stops the nodes.</param>
    /// <exception cref="InvalidOperationException">A node exited, or was not ready within two minutes. The message includes the node's
    /// log.</exception>
    public static async Task<FlotillaCluster> StartAsync(
        int nodes = 3, IEnumerable<string>? flags = null, CancellationToken cancel = default)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(nodes, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(nodes, 9);
        string[] nodeFlags = [.. flags ?? []];
        if (nodes > 1 && HostPort.TryParse(RedisFlagIn(nodeFlags), out var redis, out _) && redis.Port != 0)
        {
            throw new ArgumentException("Several nodes can't share the address of --resp. Each has its own RedisAddress.", nameof(flags));
        }

        var cluster = new FlotillaCluster(nodes, nodeFlags);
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

    /// <summary>Returns the node that leads the shard of a key, waiting for an election if necessary.</summary>
    /// <exception cref="TimeoutException">No running node became the leader within two minutes.</exception>
    public async Task<FlotillaNode> LeaderOfAsync(FlotillaBytes key, CancellationToken cancel = default)
    {
        var slot = KeySlot.Of(key.Memory.Span);
        var began = Stopwatch.GetTimestamp();
        while (Stopwatch.GetElapsedTime(began) < WaitTimeout)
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

            await Task.Delay(Pause, cancel);
        }

        throw new TimeoutException($"The shard of '{key}' has no leader. Check that a majority of the nodes is running.");
    }

    /// <summary>Kills a node abruptly, as <c>kill -9</c> does. Its data is kept, so you can restart it.</summary>
    public Task KillAsync(FlotillaNode node) => RequireMember(node).KillAsync();

    /// <summary>
    /// Restarts a node with its existing data, and waits until it is ready. A running node is killed first. The node can become ready only
    /// if a majority of the nodes is running.
    /// </summary>
    public Task RestartAsync(FlotillaNode node, CancellationToken cancel = default) => RestartAsync([node], atNewAddresses: false, cancel);

    /// <summary>Restarts several nodes with their existing data, and waits until they are ready.</summary>
    /// <param name="nodes">The nodes to restart. Nodes that are running are killed first.</param>
    /// <param name="atNewAddresses">True to give the nodes new addresses, as happens when containers restart.</param>
    /// <param name="cancel">Cancels the wait.</param>
    public async Task RestartAsync(IReadOnlyList<FlotillaNode> nodes, bool atNewAddresses = false, CancellationToken cancel = default)
    {
        foreach (var node in nodes)
        {
            await KillAsync(node);
            if (atNewAddresses)
            {
                node.Address = FlotillaNode.FreeAddress();
            }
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

    /// <summary>
    /// Pauses the process of a node without closing its connections, which simulates a hung machine. Call <c>Resume</c> to continue it.
    /// </summary>
    public void Suspend(FlotillaNode node) => RequireMember(node).SetPaused(true);

    /// <summary>Resumes a node that <c>Suspend</c> has paused.</summary>
    public void Resume(FlotillaNode node) => RequireMember(node).SetPaused(false);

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
        var began = Stopwatch.GetTimestamp();
        while (!await client.IsReadyAsync(cancel))
        {
            if (!node.IsRunning || Stopwatch.GetElapsedTime(began) > WaitTimeout)
            {
                var state = node.IsRunning ? "is not ready" : "has exited";
                await node.KillAsync();
                throw new InvalidOperationException($"Node {node.Name} {state}. Its log:\n{node.Log}");
            }

            await Task.Delay(Pause, cancel);
        }
    }

    private FlotillaNode RequireMember(FlotillaNode node) =>
        Nodes.Contains(node) ? node : throw new ArgumentException("The node belongs to another cluster.", nameof(node));
}
