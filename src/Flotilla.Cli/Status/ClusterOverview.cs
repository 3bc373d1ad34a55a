using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Server;
using Flotilla.Server.Status;
using System.Text.Json.Serialization;

namespace Flotilla.Cli.Status;

/// <summary>The state of the cluster: what the queried process reports about it, and what each node reports about its replicas.</summary>
/// <param name="Asked">The name of the queried process: the node or router that answered the request for the cluster's status.</param>
/// <param name="Router">True if the queried process is a router.</param>
/// <param name="ClusterId">The cluster's ID.</param>
/// <param name="TopologyAgeMs">The age of the queried process's view of the cluster.</param>
/// <param name="Nodes">All nodes, including those that did not answer.</param>
/// <param name="Shards">All shards.</param>
/// <param name="Warnings">The warnings of all processes, without duplicates.</param>
internal sealed record ClusterOverview(
    string Asked, bool Router, string ClusterId, long TopologyAgeMs, IReadOnlyList<NodeOverview> Nodes, IReadOnlyList<ShardOverview> Shards,
    IReadOnlyList<string> Warnings)
{
    /// <summary>The lowest format level of a shard's log: see <c>flotilla upgrade</c>.</summary>
    public int FormatLevel { get; init; }

    /// <summary>Whether a shard with slots is below the format level at which this release serves.</summary>
    [JsonIgnore]
    public bool HasOldData { get; init; }

    /// <summary>What is wrong with the cluster and its processes, by what all of them say.</summary>
    public IReadOnlyList<StatusProblem> Problems { get; init; } = [];

    /// <summary>The last backup; null if the queried process does not know it.</summary>
    public LastBackupDocument? LastBackup { get; init; }

    /// <summary>Where the replicas are going; null if no node has a zone, and none is being removed.</summary>
    public PlacementDocument? Placement { get; init; }

    /// <summary>The quotas with their use; null if there is none.</summary>
    public IReadOnlyList<QuotaDocument>? Quotas { get; init; }

    /// <summary>The response of the queried process. Not part of the JSON.</summary>
    internal StatusDocument? Status { get; init; }

    /// <summary>
    /// Asks one endpoint for the cluster's status, then all nodes in parallel for their replicas. The endpoint forwards these requests; a
    /// node is also queried directly if forwarding brings no response.
    /// </summary>
    /// <param name="client">The client for the cluster.</param>
    /// <param name="cancel">Cancels the requests.</param>
    /// <param name="waitsForSlowNodes">
    /// If true, a node that the cluster considers alive gets the rest of the client's timeout, and any other node a tenth of it.
    /// Otherwise each node gets one second.
    /// </param>
    public static async Task<DocumentResult<ClusterOverview>> CollectAsync(
        FlotillaClient client, CancellationToken cancel, bool waitsForSlowNodes = false)
    {
        var time = client.Options.TimeProvider;
        var began = time.GetTimestamp();
        var status = await client.StatusAsync(cancel);
        if (status.Document is not { Nodes: not null, Shards: not null } cluster)
        {
            return new DocumentResult<ClusterOverview>(
                status.Document is null ? status.Outcome : CallOutcome.Failed, null,
                status.Error ?? new CallError("bad_answer", "the answer to /status is not valid: is this a Flotilla node?", 200));
        }

        // This request runs in parallel with those to the nodes.
        var quotas = cluster.Quotas is null ? null : client.QuotasAsync(cancel).AsTask();

        // A node always gets at least one second, even if no time is left.
        var timeLeft = waitsForSlowNodes ? client.Options.Timeout - time.GetElapsedTime(began) : TimeSpan.Zero;
        var answers = await Task.WhenAll(cluster.Nodes.Select(
            node => NodeAnswer.QueryAsync(client, cluster.ClusterId, node, node.Alive ? timeLeft : timeLeft / 10, cancel)));

        var replicasByShard = answers.Where(answer => answer.Raft is not null)
            .SelectMany(answer => answer.Raft!.Shards.Select(replica => (answer.Node.Id, Replica: replica)))
            .ToLookup(report => report.Replica.Shard);
        var shards = cluster.Shards.Select(shard => ShardOverview.Of(shard, [.. replicasByShard[shard.Id]])).ToList();
        var nodes = answers.Select(answer => OverviewOf(answer, shards)).ToList();
        var warnings = answers.SelectMany(a => a.Raft?.Warnings ?? [])
            .Concat(cluster.Warnings ?? [])
            .Distinct(StringComparer.Ordinal)
            .ToList();
        return new DocumentResult<ClusterOverview>(
            CallOutcome.Ok,
            new ClusterOverview(cluster.Node, cluster.Router, cluster.ClusterId, cluster.TopologyAgeMs, nodes, shards, warnings)
            {
                FormatLevel = cluster.Shards.Select(static shard => shard.FormatLevel ?? 1).DefaultIfEmpty(1).Min(),
                HasOldData = cluster.Shards.Any(Conversion.IsNeededBy),
                Status = cluster,
                LastBackup = cluster.LastBackup,
                Placement = cluster.Placement,
                Quotas = quotas is null ? null : (await quotas).Document?.Quotas,
                Problems = ProblemsOf(cluster, answers, shards, waitsForSlowNodes),
            },
            null);
    }

    private static NodeOverview OverviewOf(NodeAnswer answer, List<ShardOverview> shards)
    {
        var node = answer.Node;
        var replicas = answer.Raft?.Shards.Where(IsMember).ToList() ?? [];
        return new NodeOverview(
            node.Id, node.Http, node.Rpc, node.Alive,
            Answers: answer.Raft is not null,
            Leads: shards.Count(shard => string.Equals(shard.Leader, node.Id, StringComparison.Ordinal)),
            Replicas: replicas.Count,
            Keys: replicas.Sum(ShardOverview.KeysOf),
            Approximate: replicas.Exists(static replica => replica.Epoch is { Keys: > 0 }))
        {
            Memory = answer.Raft?.Memory,
            Release = node.Release,
            Zone = node.Zone,
        };
    }

    /// <summary>Derives the problems from the queried process's view of the cluster, corrected by the nodes' own answers.</summary>
    /// <param name="cluster">The queried process's view of the cluster.</param>
    /// <param name="answers">
    /// One for each node. An answer combines three views. <c>Node</c>, with <c>Node.Alive</c>, is what the queried process knows about the
    /// node. <c>Raft</c> is the node's own report, or null if none arrived. <c>Runs</c>, <c>IsRefused</c> and <c>Problem</c> are what this
    /// client saw when it queried the node: whether the node responded at all, whether its certificate was refused, and why there is no
    /// report.
    /// </param>
    /// <param name="shards">The shards in the order of <paramref name="cluster"/>, combined with the reports of their replicas.</param>
    /// <param name="waitsForSlowNodes">Whether the nodes had enough time to answer, so that a missing report counts as a problem.</param>
    private static IReadOnlyList<StatusProblem> ProblemsOf(
        StatusDocument cluster, NodeAnswer[] answers, List<ShardOverview> shards, bool waitsForSlowNodes)
    {
        var corrected = cluster with
        {
            // A node that responds to this client is not down, even if the queried process does not hear from it.
            Nodes = [.. answers.Select(static a => a.Node with { Alive = a.Node.Alive || a.Runs })],
            Shards = [.. cluster.Shards.Zip(shards, static (shard, overview) => shard with { Leader = overview.Leader })],
        };

        // The problems that the processes report themselves. The queried process is added unless it has also answered as a node.
        var reported = answers.SelectMany(static a => a.Raft?.Problems ?? []);
        if (!answers.Any(a => a.Raft?.Node == cluster.Node))
        {
            reported = reported.Concat(ClusterProblems.WarningsOf(cluster));
        }

        // Pairs of a process and a peer that it does not hear from: by the nodes' own reports, and by the queried process's view.
        // If both are running, the pair is shown as a network partition.
        var unheardByNodes = answers.SelectMany(static a => (a.Raft?.Silent ?? []).Select(peer => (Node: a.Node.Id, Peer: peer)));
        var unheardByQueriedProcess = answers.Where(static a => !a.Node.Alive).Select(a => (cluster.Node, Peer: a.Node.Id));
        var unheard = unheardByNodes.Concat(unheardByQueriedProcess);

        if (waitsForSlowNodes)
        {
            // The nodes were given enough time, so each missing report is a problem. Its reason may be a refused certificate.
            reported = reported.Concat(answers.Select(static a => a.Problem).OfType<StatusProblem>());

            // Nobody hears from a peer whose certificate is refused. The line above has reported that cause, so do not also blame the
            // network. Outside this branch the certificate is not reported, so the pairs stay as a sign that something is wrong.
            unheard = unheard.Where(pair => !answers.Any(a => a.Node.Id == pair.Peer && a.IsRefused));
        }

        var replicas = answers.SelectMany(static a => a.Raft?.Shards ?? []);
        return ClusterProblems.Of(corrected, replicas, reported, unheard);
    }

    // Ignore a removed replica: its data is still on the node, but it belongs to no shard.
    private static bool IsMember(ReplicaDocument replica) => replica.Role is not "removed";
}

/// <summary>A node.</summary>
/// <param name="Id">Its name.</param>
/// <param name="Http">Its HTTP address.</param>
/// <param name="Rpc">Its RPC address.</param>
/// <param name="Alive">True if the node that was asked hears from it.</param>
/// <param name="Answers">True if it answered this client.</param>
/// <param name="Leads">Number of shards that it leads.</param>
/// <param name="Replicas">Number of its replicas.</param>
/// <param name="Keys">Records in all its replicas.</param>
/// <param name="Approximate">True if the number of keys is approximate; see <see cref="ShardOverview.Approximate"/>.</param>
internal sealed record NodeOverview(
    string Id, string? Http, string? Rpc, bool Alive, bool Answers, int Leads, int Replicas, long Keys, bool Approximate)
{
    /// <summary>The node's working memory; null if the node did not report it.</summary>
    public MemoryDocument? Memory { get; init; }

    /// <summary>The node's release; null if the queried node does not know it.</summary>
    public string? Release { get; init; }

    /// <summary>The node's zone; null if it has none.</summary>
    public string? Zone { get; init; }
}

/// <summary>One sample of <c>flotilla monitor</c>.</summary>
/// <param name="Time">The time, as ISO 8601 in UTC.</param>
/// <param name="Overview">The state of the cluster; null if no node answered.</param>
/// <param name="EntriesPerSecond">Entries committed per second since the previous sample, by shard.</param>
/// <param name="Error">Why there is no state.</param>
internal sealed record MonitorSample(
    string Time, ClusterOverview? Overview, IReadOnlyDictionary<int, double> EntriesPerSecond, string? Error);
