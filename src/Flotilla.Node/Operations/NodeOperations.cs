using Flotilla.Contracts.Http;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Operations.Admin;
using Flotilla.Node.Operations.Joining;
using Flotilla.Node.Operations.Leading;
using Flotilla.Node.Operations.Meters;
using Flotilla.Node.Operations.Placement;
using Flotilla.Node.Operations.Quotas;
using Flotilla.Node.Operations.Shards;
using Flotilla.Node.Replicas.Memory;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Operations;

/// <summary>The commands of operators at this node, and all that it does by itself: adding replicas, moving leaders, and so on.</summary>
internal sealed class NodeOperations : IAsyncDisposable
{
    private readonly RollbackMonitor _rollback;
    private readonly List<PeriodicTask> _tasks;

    /// <summary>Creates the tasks. None runs before <see cref="Start"/>.</summary>
    public NodeOperations(NodeParts node, ShellNetwork network, Gossip gossip, ShellCore core, ILogger log)
    {
        var options = node.Options;
        var state = node.State;
        var replicas = node.Replicas;
        var transport = network.Transport;
        var calls = network.Calls;
        var cluster = network.Cluster;
        var statusSource = core.Status;
        var gateway = core.Gateway;
        var access = core.Access;

        var client = new AdminClient(cluster, calls);
        var grants = new CopyGrants(cluster, statusSource.Survey);
        Admin = new AdminServer(new AdminServices(
            cluster, transport, gossip, replicas, statusSource.Survey, node.Adoption, grants, options.Single?.Shard));
        _rollback = new RollbackMonitor(options.NodeId, state.Rollback, replicas.Host, transport, cluster, core.Changes, gossip, log);
        var directorySize = new DirectorySize(state.UsedBytes);
        var meters = new NodeMeters(new MeterSources(
            () => statusSource.Now, () => replicas.Host.Replicas, gateway.Meter, () => gateway.InFlight, () => transport.QueuedBytes,
            () => (directorySize.Bytes, replicas.Disk.FreeBytes))
        {
            LongestSync = replicas.SyncTimes.TakeLongestUs,
            Loops = replicas.Host.Loops,
            Waited = () => replicas.Throttle.Waited,
            Credentials = options.Credentials,
            Incidents = replicas.Incidents,
        });
        Reports = new Reports(options.NodeId, isRouter: false, meters, () => transport.Links);
        var diverged = new DivergedShards(replicas.Host, log);
        var removed = new RemovedReplicas(cluster, statusSource.Survey, replicas, client, state.Deleted, state.Flags.Replicas, log);
        var diskReport = new DiskReport(cluster, replicas, removed, directorySize, log);
        var repairer = new SlotRepairer(cluster, calls, gossip, replicas.Host, log);
        var unowned = new UnownedSlots(cluster, gossip);
        statusSource.SlotsWithoutOwner = () => unowned.Slots.Count;
        var servesOneShard = options.Single is not null;
        _tasks =
        [
            _rollback,
            diverged,
            directorySize,
            meters,
            access,
            new AccessHandover(cluster, Admin),
            new QuotaKeeper(cluster, access, client, replicas.Disk),
            new OverlayBound(options.NodeId, MemoryBudget.OfProcess.OverlayBytes(options.OverlayBytes), replicas, cluster, client),
            new ClockMonitor(options.NodeId, transport, replicas.Clock, log),
            new LeaderMover(options, cluster, replicas.Host.Loops, log),
            new ShardController(cluster, gossip, replicas, state.Flags.Replicas, servesOneShard, log),
            new LevelKeeper(cluster, replicas.Host, Admin),
            new RetiredShards(cluster, gossip, replicas, options.RetiredTimeout),
            repairer,
            unowned,
            statusSource.Survey.Silences,
            diskReport,
        ];
        if (!servesOneShard)
        {
            _tasks.Add(new Placer(cluster, gossip, statusSource.Survey, calls, client, options.ReplaceAfter, log));
            _tasks.Add(removed);
        }

        // A cluster that an earlier release created has no bootstrap id yet.
        if (state.Flags.Bootstrap is null)
        {
            _tasks.Add(new BootstrapIdKeeper(access, replicas.Host.Record, transport.Guard));
        }

        if (options.ShardsPerNode is { } perNode)
        {
            _tasks.Add(new NodeShards(perNode, cluster, gossip, statusSource, replicas.Host, Admin, log));
        }

        cluster.SetAvoidsLeadership(AvoidanceReason.IsUnfit, state.Rollback.Reason is not null);
        state.Problems.Register(process =>
        [
            .. new[] { _rollback.Warning }.OfType<string>()
                .Select(text => new StatusProblem(StatusProblem.Warning, text) { Kind = StatusKinds.Rollback, Node = process.Id.Value }),
            .. DoubledShards.Warnings(gossip.View)
                .Select(static text => new StatusProblem(StatusProblem.Warning, text) { Kind = StatusKinds.DuplicateShard }),
            .. SecurityWarnings.Of(process, options.Credentials, options.Auth, access),
            .. diverged.Problems, .. repairer.Problems, .. unowned.Problems,
            .. meters.Problems, .. diskReport.Problems, .. removed.Problems,
            .. TransactionsStatus.Problems(replicas.Host.Replicas.Select(static replica => replica.Status)),
            .. QuotaWarnings.Of(replicas.Host.Replicas.Select(static replica => replica.Status), cluster.Quotas()),
            .. OtherDirectories.Warnings(replicas.Host.Replicas, transport.Links),
        ]);
    }

    /// <summary>Executes administrative requests at this node.</summary>
    public AdminServer Admin { get; }

    /// <summary>The reports of all nodes, for the console.</summary>
    public Reports Reports { get; }

    /// <summary>Adds a task before the start.</summary>
    public void Add(PeriodicTask task) => _tasks.Add(task);

    /// <summary>Starts the tasks.</summary>
    public void Start(Obstacles obstacles, Action<Exception> fatal)
    {
        foreach (var task in _tasks)
        {
            task.Start(obstacles, fatal);
        }
    }

    /// <summary>Stores the last data of the rollback check. Call it after the tasks and the event loops have ended.</summary>
    public void KeepAtEnd() => _rollback.KeepAtEnd();

    /// <summary>Ends the tasks.</summary>
    public async ValueTask DisposeAsync()
    {
        foreach (var task in _tasks)
        {
            await task.DisposeAsync();
        }
    }
}
