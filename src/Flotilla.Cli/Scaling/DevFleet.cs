using System.Globalization;
using Flotilla.Cli.Dev;
using Flotilla.Contracts;

namespace Flotilla.Cli.Scaling;

/// <summary>The nodes of a development cluster: child processes n1, n2 and so on.</summary>
/// <param name="cluster">The development cluster.</param>
/// <param name="joining">Plans the process of a node number that joins at the address of another node.</param>
/// <param name="dataDir">The folder of the data directories.</param>
internal sealed class DevFleet(DevCluster cluster, Func<int, HostPort, DevProcess> joining, string dataDir) : IFleet
{
    private readonly StartAttempts _attempts = new();

    /// <inheritdoc/>
    public Task<string?> StartAsync(int total, ClusterInfo info, CancellationToken stop)
    {
        _attempts.Forget(info.Nodes);
        string? problem = null;

        // New nodes get the lowest unused numbers. After the first problem, no further node is started.
        var missing = total - info.Nodes.Count;
        for (var number = 1; missing > 0; number++)
        {
            var name = string.Create(CultureInfo.InvariantCulture, $"n{number}");
            if (info.Nodes.Any(node => node.Name == name))
            {
                continue;
            }

            missing--;
            problem ??= Start(name, number, info);
        }

        return Task.FromResult(problem);
    }

    /// <inheritdoc/>
    public async Task<string?> EndAsync(NodeInfo node, int left, CancellationToken stop)
    {
        if (cluster.Find(node.Name) is not { } running)
        {
            return $"{node.Name} was started in another terminal: stop it there.";
        }

        await cluster.EndAsync(running);

        // The node was a member of no shard, so other nodes have its data. Delete its directory: the next `dev` starts every node
        // that has one.
        Directory.Delete(Path.Combine(dataDir, node.Name), recursive: true);
        return null;
    }

    /// <summary>Starts a node unless it is running or must wait before a retry. Returns null, or the problem to report.</summary>
    private string? Start(string name, int number, ClusterInfo info)
    {
        var directory = Path.Combine(dataDir, name);
        if (cluster.Find(name) is not null || NodeDirectory.PidIn(directory, directory) is not null)
        {
            return null;
        }

        if (info.JoinAddress is not { } joinAddress)
        {
            return ClusterInfo.NoJoinAddress;
        }

        var problem = _attempts.ProblemOf(name, cluster.LastLineOf(name));
        if (_attempts.Begin(name, cluster.Time.GetElapsedTime(0)))
        {
            // A first attempt begins with an empty directory. A retry keeps the directory of the earlier attempt.
            var isFirstAttempt = problem is null;
            if (isFirstAttempt)
            {
                NodeDirectory.SetAside(directory);
            }

            cluster.Start(joining(number, joinAddress));
        }

        return problem;
    }
}
