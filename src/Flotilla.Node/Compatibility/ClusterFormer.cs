using Flotilla.Contracts;
using Flotilla.Node.Network;
using Flotilla.Node.Operations.Joining;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Storage.Identity;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Compatibility;

/// <summary>
/// Forms a cluster for the compatibility command <c>master</c>, whose nodes are called workers and wait to be added. It tells all of them
/// the same genesis: the cluster's initial configuration, in which they are the first nodes. They then continue as if they had been started
/// with that configuration as flags: they ask each other whether they are new, and bootstrap. Repeating this is harmless, so after a crash
/// the caller simply starts again.
/// </summary>
public static class ClusterFormer
{
    private const int RetryMs = 250;
    private const int MaxReplicas = 3;
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);
    private static readonly NodeId Caller = new("master");

    /// <summary>
    /// Waits until every worker answers, or one that already has a cluster. If there is no cluster, it forms one with one shard for
    /// each worker and at most three replicas.
    /// </summary>
    /// <param name="workers">The RPC and HTTP addresses of the workers. At least two, because a single one could not know whether
    /// it is new.</param>
    /// <param name="mode">The first mode of the shards.</param>
    /// <param name="log">Receives messages about progress.</param>
    /// <param name="stop">Ends the wait.</param>
    /// <returns>A task that tells missing workers about the cluster as they arrive. It ends with <paramref name="stop"/> at the
    /// latest.</returns>
    /// <exception cref="NodeFailedException">A worker belongs to another cluster, or two workers have the same name.</exception>
    public static async Task<Task> FormAsync(
        IReadOnlyList<(HostPort Rpc, HostPort Http)> workers,
        ShardMode mode,
        TextWriter log,
        CancellationToken stop)
    {
        ArgumentNullException.ThrowIfNull(workers);
        ArgumentNullException.ThrowIfNull(log);
        var found = await FindAsync(workers, log, stop);
        if (found.GroupBy(worker => worker.NodeProbe.Node).FirstOrDefault(static group => group.Count() > 1) is { } sameName)
        {
            throw new NodeFailedException(
                $"Workers at {string.Join(" and ", sameName.Select(static worker => worker.Rpc))} are both called {sameName.Key}: "
                    + "start one of them with another --node-id and an empty data directory.");
        }

        // Some workers already have a cluster, so the others are told to join it.
        HostPort[] members = [.. found.Where(static worker => !worker.NodeProbe.Waits).Select(static worker => worker.Rpc)];
        if (members.Length > 0)
        {
            if (members.Length < found.Count)
            {
                await TellAllAsync(await FetchClusterAsync(members, log, stop), found, log, stop);
            }

            await log.WriteLineAsync("The workers have their cluster.", CancellationToken.None);
            var missing = workers.Where(worker => !found.Exists(answering => answering.Rpc == worker.Rpc)).ToArray();
            return Task.WhenAll(missing.Select(worker => TellLateAsync(worker.Rpc, worker.Http, members, log, stop)));
        }

        await FormNewAsync(found, mode, log, stop);
        return Task.CompletedTask;
    }

    /// <summary>Makes all workers the first nodes of a new cluster. None of the workers has a cluster yet.</summary>
    private static async Task FormNewAsync(
        List<(NodeProbe NodeProbe, HostPort Rpc)> found, ShardMode mode, TextWriter log, CancellationToken stop)
    {
        ClusterMember[] members =
        [
            .. found
                .Select(static worker => new ClusterMember(worker.NodeProbe.Node, worker.Rpc.ToString()))
                .OrderBy(static member => member.Node)
        ];
        var replicas = Math.Min(MaxReplicas, members.Length);
        var firstNodes = new List<FirstNode>();
        foreach (var (_, rpc) in found)
        {
            firstNodes.Add(await IdentifyAsync(rpc, log, stop));
        }

        var flags = new GenesisFlags(members, members.Length, replicas)
        {
            Mode = mode,
            Ring = Ring.Newest,
            Level = FormatLevel.Newest,
            Bootstrap = new Bootstrap(Machine.Current.UniqueNumber(), firstNodes),
        };
        await TellAllAsync(JoinResponder.Describe(flags, members, flags.Level), found, log, stop);
        await log.WriteLineAsync(
            $"Workers {string.Join(", ", members.Select(static member => member.Node))} are a cluster of {members.Length} shards "
                + $"with {replicas} replicas each, in mode {ShardModes.NameOf(mode)}.",
            CancellationToken.None);
    }

    /// <summary>Asks an empty worker for the id of its data directory, which becomes part of the initial configuration.</summary>
    private static async Task<FirstNode> IdentifyAsync(HostPort rpc, TextWriter log, CancellationToken stop)
    {
        for (var isLogged = false; ; isLogged = true)
        {
            try
            {
                return (await Bootstrapper.ProbeEmptyAsync(rpc, credentials: null, stop)).Self;
            }
            catch (Exception e) when (e is RpcException or PeerFormatException)
            {
                if (!isLogged)
                {
                    await log.WriteLineAsync(
                        $"Waiting for the worker at {rpc}, which must run this release: {e.Message}", CancellationToken.None);
                }
            }

            await Machine.Current.Delay(RetryMs, stop);
        }
    }

    /// <summary>
    /// Asks workers for their existing cluster, which may have begun with an older release and other rules. A worker that lost its
    /// disk belongs there too.
    /// </summary>
    private static async Task<JoinAnswer> FetchClusterAsync(IReadOnlyList<HostPort> members, TextWriter log, CancellationToken stop)
    {
        for (var isReported = false; ; isReported = true)
        {
            var reasons = new List<string>();
            foreach (var rpc in members)
            {
                var attempt = await JoinRequester.RequestRpcAsync(rpc, Caller, new Incarnation(1), credentials: null, stop);
                if (attempt.Cluster is { } cluster)
                {
                    return cluster;
                }

                reasons.Add($"{rpc}: {attempt.Reason}");
            }

            if (!isReported)
            {
                await log.WriteLineAsync(
                    $"Waiting for the cluster that some workers have already: {string.Join("; ", reasons)}", CancellationToken.None);
            }

            await Machine.Current.Delay(RetryMs, stop);
        }
    }

    private static async Task TellAllAsync(
        JoinAnswer cluster, List<(NodeProbe NodeProbe, HostPort Rpc)> workers, TextWriter log, CancellationToken stop)
    {
        var inviter = new Inviter(Caller, () => cluster);
        foreach (var (probe, rpc) in workers)
        {
            await TellAsync(inviter, probe, rpc, log, stop);
        }
    }

    /// <summary>
    /// Finds every worker. Once one of them has a cluster, the workers that answer are enough, because the cluster serves without
    /// the others.
    /// </summary>
    private static async Task<List<(NodeProbe NodeProbe, HostPort Rpc)>> FindAsync(
        IReadOnlyList<(HostPort Rpc, HostPort Http)> workers, TextWriter log, CancellationToken stop)
    {
        var reported = new HashSet<HostPort>();
        while (true)
        {
            var probes = await Task.WhenAll(workers.Select(static worker => NodeProbe.ProbeAsync(worker.Http)));
            var found = new List<(NodeProbe NodeProbe, HostPort Rpc)>();
            for (var i = 0; i < probes.Length; i++)
            {
                if (probes[i].Node is { } probe)
                {
                    found.Add((probe, workers[i].Rpc));
                }
                else if (reported.Add(workers[i].Rpc))
                {
                    await log.WriteLineAsync(
                        $"Waiting for the worker at {workers[i].Rpc}, which is asked over HTTP at {workers[i].Http}: {probes[i].Reason}",
                        CancellationToken.None);
                }
            }

            if (found.Count == workers.Count || found.Exists(static worker => !worker.NodeProbe.Waits))
            {
                return found;
            }

            await Machine.Current.Delay(RetryMs, stop);
        }
    }

    /// <summary>
    /// Waits for a missing worker, and tells it about the cluster if it has none. It may have lost its disk, or been away when the
    /// cluster was formed.
    /// </summary>
    private static async Task TellLateAsync(
        HostPort rpc,
        HostPort http,
        IReadOnlyList<HostPort> members,
        TextWriter log,
        CancellationToken stop)
    {
        try
        {
            var probe = (await NodeProbe.ProbeAsync(http)).Node;
            while (probe is null)
            {
                await Machine.Current.Delay(RetryMs, stop);
                probe = (await NodeProbe.ProbeAsync(http)).Node;
            }

            if (probe.Waits)
            {
                await TellAllAsync(await FetchClusterAsync(members, log, stop), [(probe, rpc)], log, stop);
            }

            await log.WriteLineAsync($"Worker {probe.Node} at {rpc} is there.", CancellationToken.None);
        }
        catch (NodeFailedException problem)
        {
            await log.WriteLineAsync(problem.Message, CancellationToken.None);
        }
        catch (OperationCanceledException) when (stop.IsCancellationRequested)
        {
            // The master is shutting down.
        }
    }

    private static async Task TellAsync(Inviter inviter, NodeProbe probe, HostPort rpc, TextWriter log, CancellationToken stop)
    {
        for (var isReported = false; ; isReported = true)
        {
            var adoption = await inviter.TellAsync(probe.Node, rpc.ToString(), Timeout);
            switch (adoption?.Code)
            {
                case ChangeCode.Done:
                    return;
                case ChangeCode.OtherCluster or ChangeCode.WrongNode:
                    throw new NodeFailedException(
                        $"Worker {probe.Node}: {adoption.Detail}. List the same workers in the same order at every start; "
                            + "to add one, run: flotilla add-node NAME HOST:PORT.");
                default:
                    if (!isReported)
                    {
                        await log.WriteLineAsync(
                            $"Telling worker {probe.Node} at {rpc} about the cluster, and retrying: {adoption?.Detail ?? "no answer"}",
                            CancellationToken.None);
                    }

                    await Machine.Current.Delay(RetryMs, stop);
                    break;
            }
        }
    }
}
