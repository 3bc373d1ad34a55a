using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways;
using Flotilla.Node.Gateways.Backups;
using Flotilla.Node.Gateways.Watching;
using Flotilla.Node.Network;
using Flotilla.Node.Operations.Admin;
using Flotilla.Node.Operations.Placement;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node;

/// <summary>The lowest parts of a node or router: the streams to other processes, the calls over them, and the routing table.</summary>
internal sealed class ShellNetwork
{
    /// <summary>Builds the parts. No stream opens before the transport starts.</summary>
    /// <param name="self">The name of this process.</param>
    /// <param name="options">The flags of this process.</param>
    /// <param name="transport">The options of the streams, apart from those in <paramref name="options"/>.</param>
    /// <param name="firstNodes">The nodes with which the cluster began; empty if this process does not know them.</param>
    /// <param name="handleCall">Executes the calls to this process.</param>
    /// <param name="log">The log.</param>
    public ShellNetwork(
        NodeId self, IProcessOptions options, TransportOptions transport, NodeId[] firstNodes,
        Func<CallRequest, Task<CallReply>> handleCall, ILogger log)
    {
        Transport = new PeerTransport(
            transport with { IsPartitioned = () => options.Lab.IsPartitioned, Credentials = options.Credentials }, log);
        Calls = new PeerCalls(self, Transport, handleCall);
        Cluster = new ClusterState(self, Transport.IsAlive)
        {
            ChecksPermissions = options.Auth.Mode == AuthMode.On,
            FirstNodes = firstNodes,
        };
        Transport.Guard.DirectoryOf = Cluster.DirectoryOf;
        Transport.Guard.Level = () => Cluster.Level;
    }

    /// <summary>The streams to other processes.</summary>
    public PeerTransport Transport { get; }

    /// <summary>Calls other processes, and answers their calls.</summary>
    public PeerCalls Calls { get; }

    /// <summary>The cluster as this process knows it.</summary>
    public ClusterState Cluster { get; }

    /// <summary>Wakes the requests that wait for a leader, once the stream to that leader has opened.</summary>
    public void WakeRequestsFor(NodeId node)
    {
        foreach (var route in Cluster.Table.Shards)
        {
            if (route.Leader.Leader == node)
            {
                route.WakeWaiters();
            }
        }
    }
}

/// <summary>What only a node contributes to its <see cref="ShellCore"/>.</summary>
/// <param name="Options">The node's flags.</param>
/// <param name="State">What the node has read from its data directory.</param>
/// <param name="Replicas">The node's replicas.</param>
/// <param name="Watches">Reads the events of these replicas.</param>
/// <param name="Adoption">Invites nodes that belong to no cluster.</param>
internal sealed record NodeParts(NodeOptions Options, NodeState State, LocalReplicas Replicas, WatchServer Watches, NodeAdoption Adoption);

/// <summary>The parts that serve clients and operators. Nodes and routers have the same ones, so both shells build them here.</summary>
internal sealed class ShellCore
{
    /// <summary>Builds the parts. The shell starts and stops those that have tasks.</summary>
    /// <param name="options">The flags of this process.</param>
    /// <param name="network">The streams and the routing table.</param>
    /// <param name="gossip">Keeps the routing table up to date.</param>
    /// <param name="problems">The problems that this process reports about itself.</param>
    /// <param name="node">The parts that only a node has; null for a router.</param>
    /// <param name="log">The log.</param>
    public ShellCore(IProcessOptions options, ShellNetwork network, Gossip gossip, ProblemRegistry problems, NodeParts? node, ILogger log)
    {
        var cluster = network.Cluster;
        var transport = network.Transport;
        var survey = SurveyOf(network, node);
        transport.IsForgotten = survey.IsForgotten;
        Clock = node?.Replicas.Clock ?? new ClusterClock(cluster.Self, transport);
        transport.IsOnlyRemoved = connection => Revocations.IsOnlyRemoved(Access!, connection);
        Status = new ClusterStatusSource(cluster, transport, survey)
        {
            IsRouter = node is null,
            Placement = () => PlacementOutlook.Of(cluster, survey),
            Quotas = cluster.Quotas,
            AgeMs = () => HostsEveryShard() ? 0 : gossip.AgeMs,
            LastBackup = () => AccessRules.Of(cluster.Access.State).LastBackupAt(Clock.GetUtcNow()),
            Problems = () => problems.Collect(new(cluster.Self, IsRouter: node is null)),
            StalledBecause = () => node?.Replicas.StalledBecause,
            Memory = node is null ? null : () => node.Replicas.Memory.Status,
            WasConverted = node?.State.WasConverted == true,
            BeganAlone = node?.State.Genesis.Members.Count == 1,
        };
        var loops = node?.Replicas.Host.Loops.Count ?? 1; // A router's requests arrive on the thread pool.
        Gateway = new Gateway(cluster, transport, Status, options.RequestTimeout, loops, log) { Clock = Clock };
        InsightCalls = new InsightCalls(network.Calls, transport, log);
        var announcer = new FilterAnnouncer();
        var sources = new WatchSources(cluster, transport, node?.Watches, announcer);
        var watchLimits = MemoryBudget.OfProcess.Watches(Machine.Current.MaxOpenFiles);
        watchLimits = watchLimits with { MaxWatches = options.MaxWatches ?? watchLimits.MaxWatches };
        var watches = new Watches(cluster, sources, watchLimits, options.RequestTimeout, log, announcer);
        problems.Register(watches.Problems);
        Watches = watches;
        BackupSnapshots = new BackupSnapshotCoordinator(cluster, network.Calls, options.RequestTimeout);
        Access = new ClusterAccess(cluster, new AdminClient(cluster, network.Calls));
        Changes = new ClusterChanges(cluster, transport, network.Calls, gossip, Status, Access, node?.Adoption);

        // Such a node knows all shards from its own replicas, so its status does not depend on the age of gossip.
        bool HostsEveryShard() => node is not null && cluster.Table.Shards.All(static route => route.Local is not null);
    }

    /// <summary>What users see of the cluster.</summary>
    public ClusterStatusSource Status { get; }

    /// <summary>The time on which the processes agree.</summary>
    public ClusterClock Clock { get; }

    /// <summary>Carries out the requests of clients.</summary>
    public Gateway Gateway { get; }

    /// <summary>Sends the server's queries to other processes, and answers theirs.</summary>
    public InsightCalls InsightCalls { get; }

    /// <summary>Watches records.</summary>
    public IWatches Watches { get; }

    /// <summary>Creates backup snapshots.</summary>
    public IBackupSnapshots BackupSnapshots { get; }

    /// <summary>The users of the cluster and their permissions.</summary>
    public ClusterAccess Access { get; }

    /// <summary>Carries out the commands of operators.</summary>
    public IClusterChanges Changes { get; }

    // The survey is the state of all nodes, from which the placement of replicas is planned.
    private static FleetSurvey SurveyOf(ShellNetwork network, NodeParts? node)
    {
        var cluster = network.Cluster;
        return new FleetSurvey(cluster, network.Transport, ReplaceAfter, cluster.MaintenanceLeftOf)
        {
            Replicas = node is { Options.Single: null } ? node.State.Flags.Replicas : null,
            FreeSpaceAt = other => node?.Replicas.Memory.SpaceForReplicaAt(other) ?? long.MaxValue,
            RecordBytesIn = diskBytes => node?.Replicas.Memory.RecordBytesIn(diskBytes) ?? diskBytes,
            IsPaused = cluster.IsPlacementPaused,
            MayHoldReplicas = cluster.MayHoldReplicas,
        };

        // A node applies its own --replace-after to all others. A router has no such flag, so it uses what each node has published.
        TimeSpan? ReplaceAfter(NodeId other) => node is null ? cluster.TraitsOf(other)?.ReplaceAfter : node.Options.ReplaceAfter;
    }
}
