using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Operations.Meters;

namespace Flotilla.Server.Requests;

/// <summary>The services that every node and router has once it belongs to a cluster, besides its gateway.</summary>
/// <param name="Watches">Provides the changes of records.</param>
/// <param name="Changes">Carries out the commands of operators.</param>
/// <param name="BackupSnapshots">Creates backup snapshots.</param>
/// <param name="Users">Reads and changes users.</param>
/// <param name="Reports">The reports of all processes, for the console.</param>
/// <param name="InsightCalls">Asks the other processes for their traffic, sizes and quotas.</param>
public sealed record ClusterServices(
    IWatches Watches, IClusterChanges Changes, IBackupSnapshots BackupSnapshots, UserChanges Users, IReports Reports,
    IInsightCalls InsightCalls);
