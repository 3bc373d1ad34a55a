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
/// <param name="watches">Provides changes of records; null if the process can't.</param>
/// <param name="loggers">Logs unexpected exceptions; null for none.</param>
public sealed class Served(IGateway gateway, Authorizer? authorizer = null, IWatches? watches = null, ILoggerFactory? loggers = null)
{
    /// <summary>Decides who may do what; null to let everybody do everything.</summary>
    public Authorizer? Authorizer => authorizer;

    /// <summary>Executes the requests that the caller has permission for. Never throws.</summary>
    public IGateway Gateway { get; } = new GuardedGateway(
        gateway, authorizer, (loggers ?? NullLoggerFactory.Instance).CreateLogger("Flotilla.Requests"));

    /// <summary>Provides the changes that the caller may see; null if the process can't.</summary>
    public IWatches? Watches { get; } = authorizer is null || watches is null ? watches : new GuardedWatches(watches, authorizer);

    /// <summary>Brings published messages to other nodes; null if only this process's clients get them.</summary>
    public IBroadcast? Broadcast { get; init; }

    /// <summary>Tells which shards answer, and what they hold; null if the process does not ask them.</summary>
    public IShardProbes? Probes { get; init; }

    /// <summary>Carries out changes of the cluster; null if the process can't.</summary>
    public IClusterChanges? Changes { get; init; }

    /// <summary>Backs up the shards of this process; null for a router.</summary>
    public IBackups? Backups { get; init; }

    /// <summary>Creates backup snapshots; null if the process can't.</summary>
    public IBackupSnapshots? BackupSnapshots { get; init; }

    /// <summary>Changes users; null if the process can't.</summary>
    public UserChanges? Users { get; init; }

    /// <summary>The reports of all processes, for the console; null for none.</summary>
    public IReports? Reports { get; init; }

    /// <summary>Asks the other processes; null if this one can't.</summary>
    public IInquiries? Inquiries { get; init; }

    /// <summary>Reads many records of the replicas here; null for a router.</summary>
    public IBulkReads? BulkReads { get; init; }

    /// <summary>Gathers traffic, sizes and the use of quotas from all processes.</summary>
    internal ClusterInsight Insight => field ??= new ClusterInsight(this);

    /// <summary>The slow log, and the sample of requests.</summary>
    internal Traffic Traffic { get; } = new();
}
