using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Gateways;
using Flotilla.Node.Gateways.Watching;
using Flotilla.Node.Operations.Meters;
using Flotilla.Server.Insight;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Server.Requests;

/// <summary>The services that a process offers through all protocols. Every request for records is authorized here.</summary>
/// <param name="gateway">Executes the requests.</param>
/// <param name="authorizer">Checks permissions; null to allow everything.</param>
/// <param name="cluster">Null only for the Redis port, which accepts clients before the node belongs to a cluster.</param>
/// <param name="loggers">Logs unexpected exceptions; null for none.</param>
public sealed class Served(
    IGateway gateway, Authorizer? authorizer = null, ClusterServices? cluster = null, ILoggerFactory? loggers = null)
{
    private readonly ClusterServices? _cluster =
        authorizer is null || cluster is null ? cluster : cluster with { Watches = new GuardedWatches(cluster.Watches, authorizer) };

    /// <summary>Decides who may do what; null to let everybody do everything.</summary>
    public Authorizer? Authorizer => authorizer;

    /// <summary>Executes the requests that the caller has permission for. Never throws.</summary>
    public IGateway Gateway { get; } = new GuardedGateway(
        gateway, authorizer, (loggers ?? NullLoggerFactory.Instance).CreateLogger("Flotilla.Requests"));

    /// <summary>The services of the cluster. Its watches show only what the caller may read.</summary>
    public ClusterServices Cluster => _cluster ?? throw new InvalidOperationException("The process belongs to no cluster yet.");

    /// <summary>Brings published messages to other nodes; null if only this process's clients get them.</summary>
    public IPubSubBroadcast? Broadcast { get; init; }

    /// <summary>Tells which shards answer, and what they hold; null if the process does not ask them.</summary>
    public IShardProbes? Probes { get; init; }

    /// <summary>Backs up the shards of this process; null for a router.</summary>
    public IBackups? Backups { get; init; }

    /// <summary>For the Redis port: reads and changes users; null until the node belongs to a cluster.</summary>
    public UserChanges? Users => _cluster?.Users;

    /// <summary>For the Redis port: the reports of all processes; null until the node belongs to a cluster.</summary>
    public IReports? Reports => _cluster?.Reports;

    /// <summary>Reads many records of the replicas here; null for a router.</summary>
    public IBulkReads? BulkReads { get; init; }

    /// <summary>Gathers traffic, sizes and the use of quotas from all processes.</summary>
    internal ClusterInsight Insight => field ??= new ClusterInsight(Gateway, Traffic, BulkReads, _cluster?.InsightCalls);

    /// <summary>Watches that check no permissions, for the server's own use; null until the node belongs to a cluster.</summary>
    internal IWatches? WatchesOfAllKeys { get; } = cluster?.Watches;

    /// <summary>Reads the time of the shards, which needs no permission.</summary>
    internal ShardTimeReader ShardTime { get; } = new(gateway);

    /// <summary>The slow log, and the sample of requests.</summary>
    internal Traffic Traffic { get; } = new();
}
