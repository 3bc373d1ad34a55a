using System.Net;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Machines.Disk;
using Flotilla.Machines.Sockets;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways;
using Flotilla.Node.Gateways.Watching;
using Flotilla.Node.Operations.Joining;
using Flotilla.Node.Operations.Meters;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Server.Grpc;
using Flotilla.Server.Http;
using Flotilla.Server.Redis;
using Flotilla.Server.Stopping;
using Flotilla.Shards;
using Flotilla.Storage;
using Flotilla.Storage.Checkpoints;
using Flotilla.Storage.Identity;
using Flotilla.Storage.Snapshots;
using Flotilla.Topology.Gossip;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Protos;
using Flotilla.Wire.Rpc;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server;

/// <summary>
/// Builds a node from <see cref="NodeOptions"/>: data directory, log, replicas, streams and listeners. Create it with
/// <see cref="StartAsync(NodeOptions, ILoggerFactory, CancellationToken)"/>. End it once, with <see cref="StopAsync"/>, or with
/// <see cref="AbortAsync"/> as in a crash.
/// </summary>
public sealed partial class NodeHost : IAsyncDisposable
{
    private static readonly TimeSpan RequestGrace = TimeSpan.FromSeconds(1);

    private readonly NodeOptions _options;
    private readonly ILoggerFactory _loggers;
    private readonly TaskCompletionSource<RpcServices> _services = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly RequestMemory _requestMemory = new(MemoryBudget.OfProcess.RequestBytes);
    private readonly NodeChannels _channels = new();
    private readonly ProblemRegistry _problems = new();
    private readonly EventLoops _loops;
    private DataDirectory? _directory;
    private Wal? _wal;
    private NodeShell? _shell;
    private RpcListener? _rpc;
    private HttpServer? _http;
    private RedisServer? _redis;
    private AuditLog? _audit;
    private volatile ClusterEntry? _entry;
    private volatile string? _starts = "opening its data directory";
    private int _ended;

    private NodeHost(NodeOptions options, ILoggerFactory loggers)
    {
        _options = options with { Replica = NodeScripts.AddTo(options, _channels, loggers) };
        _loggers = loggers;
        _loops = new EventLoops(options.Loops);
        (Http, Rpc) = (options.Http, options.Rpc);
        _problems.Register(Obstacles.SourceOf("writing the log", () => (loggers as TextLoggerFactory)?.Problem));
    }

    /// <summary>The node's gateway, for callers in this process.</summary>
    public IGateway Gateway => Shell.Gateway;

    /// <summary>Changes of the cluster, for callers in this process.</summary>
    public IClusterChanges Changes => Shell.Changes;

    /// <summary>Users and permissions, for callers in this process.</summary>
    public IAccess Access => Shell.Access;

    /// <summary>Watches, for callers in this process.</summary>
    public IWatches Watches => Shell.Watches;

    /// <summary>The reports of all nodes.</summary>
    public IReports Reports => Shell.Reports;

    /// <inheritdoc cref="NodeShell.BulkReads"/>
    public IBulkReads BulkReads => Shell.BulkReads;

    /// <inheritdoc cref="NodeShell.Replicas"/>
    public IEnumerable<Shards.Replica> Replicas => Shell.Replicas;

    /// <summary>
    /// Completes with the reason if the node can't continue. The caller must then call <see cref="AbortAsync"/> and exit the process.
    /// </summary>
    public Task<Exception> Failed => Shell.Failed;

    /// <summary>The HTTP address, with the real port instead of 0.</summary>
    public HostPort Http { get; private set; }

    /// <summary>The RPC address for other nodes and gRPC clients.</summary>
    public HostPort Rpc { get; private set; }

    /// <summary>The address for Redis clients, with the real port instead of 0; null for none.</summary>
    public HostPort? Resp => _redis?.Address;

    /// <summary>The address for Redis Cluster clients, with the real port instead of 0; null for none.</summary>
    public HostPort? RespCluster => _redis?.ClusterAddress;

    /// <summary>The address for clients of Redis Sentinel; null if there is none.</summary>
    public HostPort? RespSentinel => _redis?.SentinelAddress;

    private NodeShell Shell => _shell ?? throw new InvalidOperationException("The node has not started.");

    /// <summary>
    /// Starts a node. Returns when the listeners are open, even if shards have no leader yet. An empty node returns once it has
    /// joined or bootstrapped a cluster, and answers <c>not_joined</c> until then.
    /// </summary>
    /// <exception cref="NodeFailedException">The node can't start; the message says why and what to do.</exception>
    public static async Task<NodeHost> StartAsync(NodeOptions options, ILoggerFactory loggers, CancellationToken cancellation = default)
    {
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(loggers);
        var host = new NodeHost(options, loggers);
        try
        {
            await host.BuildAsync(cancellation);
            return host;
        }
        catch (Exception e)
        {
            await host.AbortAsync();
            if (StartFailures.Explain(e, options) is { } message)
            {
                throw new NodeFailedException(message, e);
            }

            throw;
        }
    }

    /// <summary>
    /// Stops gracefully, so that no client sees an error: hands over leadership, closes the listeners, answers requests for up to a second,
    /// syncs the log, closes streams and log, and unlocks the directory.
    /// </summary>
    public async Task StopAsync()
    {
        if (Interlocked.Exchange(ref _ended, 1) == 0)
        {
            await Task.WhenAll(Shell.HandOverAsync(), LocalStopCheck.WarnAsync(Gateway, _options.Credentials, _loggers));
            using var farewell = new TimeLimit(RequestGrace, Machine.Current, CancellationToken.None);
            var redisStopped = _redis?.StopAsync(farewell.Token) ?? Task.CompletedTask;
            await _http!.StopAsync(RequestGrace);
            await Task.WhenAll(redisStopped, _channels.SentAsync());

            // From here on no new clients are accepted. Open streams continue until the shell closes them, or until the time is over.
            using var grace = new TimeLimit(Timeout.InfiniteTimeSpan, Machine.Current, CancellationToken.None);
            var rpcStopped = _rpc?.StopAsync(grace.Token) ?? Task.CompletedTask;
            await Shell.SettleAsync();
            await Shell.StopAsync();
            grace.Restart(RequestGrace);
            await rpcStopped;
            await CloseListenersAsync();
            CloseFiles();
        }
    }

    /// <summary>Stops immediately, as in a crash: aborts the connections, and neither hands over leadership nor syncs the log.</summary>
    public async Task AbortAsync()
    {
        if (Interlocked.Exchange(ref _ended, 1) == 0)
        {
            // Close the listeners first. In a crash they close with everything else, so probes of other nodes must be refused.
            await CloseListenersAsync();
            if (_shell is not null)
            {
                await _shell.AbortAsync();
            }

            CloseFiles();
        }
    }

    /// <summary>Calls <see cref="AbortAsync"/> unless the node has already stopped.</summary>
    public async ValueTask DisposeAsync() => await AbortAsync();

    private async Task BuildAsync(CancellationToken cancellation)
    {
        var log = _loggers.CreateLogger("Flotilla.Node");
        _directory = OpenDirectory();
        foreach (var ignored in _directory.IgnoredFlags)
        {
            log.FlagIgnored(ignored);
        }

        // Check both ports first: a failed start must not leave a new cluster behind, because this node may be meant to join one.
        await ListenHttpAsync(cancellation);
        await ListenRedisAsync(cancellation);
        if (_directory.ClusterId == 0 && !_options.Enters && Bootstrapper.BootstrapAtOnce(_options, _directory.Incarnation) is { } first)
        {
            await Ports.TryAsync(_options, _loops, _loggers, cancellation);
            await ClusterEntry.BootstrapOrJoinAsync(_options, _directory, first, log, cancellation);
        }

        if (_directory.MovedAside is { } aside)
        {
            log.BeginsAnew(_options.NodeId, aside);
        }

        var rollback = _directory.Rollback;
        if (_options.AcceptRollback)
        {
            rollback.Accept();
        }

        if (_directory.ClusterId == 0)
        {
            await EnterAsync(_directory, log, cancellation);
        }

        // The flags of the first start still apply, except for the node addresses, which come from this start.
        var flags = _directory.Identity.Genesis;
        var genesis = flags.Compute();
        if (genesis.ClusterId != _directory.ClusterId)
        {
            // The node's Raft groups would differ from those in its log, and would start empty.
            throw new NodeFailedException(
                $"{_directory.Path} belongs to cluster {_directory.ClusterId:x16}, and this release "
                    + $"computes {genesis.ClusterId:x16} from the same flags. "
                    + "Nothing was changed. Start the node with the release that wrote it.");
        }

        // Other nodes take a closed port for a dead node. They must wait for this one, which may know that their disks were rolled back.
        if (_rpc is null)
        {
            await ListenRpcAsync(Services(InviteeOf(_directory), served: null), cancellation);
        }

        var disk = _directory.WalDisk;
        _starts = "reading its log";
        _wal = await AsideAsync(() => _directory.OpenLog(_options.Wal));
        genesis = genesis with { Members = [.. genesis.Members.Select(CurrentAddress)] };
        _starts = "loading its records";
        var records = await AsideAsync(_directory.OpenRecords);
        _shell = await AsideAsync(() => new NodeShell(
            _options,
            new NodeState(
                genesis, flags, _directory.Identity.Known, _directory.Identity.HasEntered, _directory.Incarnation, _directory.BootNumber,
                _wal, _directory.OpenSnapshots(_wal, records), _directory.OpenCheckpoints(_wal), () => disk.FreeBytes, _directory.Topology,
                _directory.Identity.LateShards, _directory.Host, _directory.Identity.Retired, _directory.Retire)
            {
                Rollback = rollback,
                Records = records,
                MemberBudgets = _directory.MemberBudgets,
                Deleted = _directory.Identity.Deleted,
                KeepDeleted = _directory.Delete,
                Level = _directory.Identity.Level,
                KeepLevel = _directory.ReachLevel,
                AssignedBootstrapId = _directory.Identity.AssignedBootstrapId,
                KeepBootstrapId = _directory.AssignBootstrapId,
                IsInPlace = () => _directory.IsInPlace,
                UsedBytes = () => _directory.UsedBytes,
                TotalBytes = () => _directory.TotalBytes,
                Obstacles = new Obstacles(_loggers.CreateLogger("Flotilla.Node")),
                Problems = _problems,
            },
            _loops,
            _loggers));
        var served = Served(_shell);
        _shell.Start(Reachable(Http), Reachable(Rpc), RedisAddresses);
        _starts = null;
        var services = Services(InviteeOf(_directory), served);
        _http!.Serve(served);
        _rpc!.Serve(services);
        _services.SetResult(services);
        _redis?.Serve(served);
    }

    private Invitee InviteeOf(DataDirectory directory) =>
        _entry?.Invitee ?? new Invitee(_options.NodeId, directory.Incarnation, directory.ClusterId);

    /// <summary>Reads much data on a thread of its own, so that the few threads of the pool answer probes meanwhile.</summary>
    private static async Task<T> AsideAsync<T>(Func<T> read)
    {
        using var thread = Machine.Current.StartThread("start");
        await thread;
        return read();
    }

    /// <summary>Opens the data directory. A node that joins does not know its cluster yet.</summary>
    private DataDirectory OpenDirectory()
    {
        if (!_options.Enters && _options.InitialCluster.All(m => m.Node != _options.NodeId))
        {
            throw new NodeFailedException(
                $"Node {_options.NodeId} is not in the initial cluster ({string.Join(", ", _options.InitialCluster.Select(m => m.Node))}). "
                    + $"Add {_options.NodeId}={_options.Rpc} to --initial-cluster on every node, "
                    + "start this one under one of those ids, or let it join a running cluster with --join HOST:RPC.");
        }

        if (_options.Enters && AddressCheck.IsAny(_options.Rpc.Host))
        {
            throw new NodeFailedException(
                $"Other nodes can't connect to {_options.Rpc}. Set --rpc to an address of this machine that they can reach.");
        }

        var flags = _options.Enters ? null : Bootstrapper.FlagsOf(_options);
        _ = flags?.Compute(); // Fail on invalid flags before anything is written.
        var directory = DataDirectory.Open(new DataDirectoryOptions
        {
            Path = _options.DataDir,
            Node = _options.NodeId,
            Genesis = flags,
            ClusterId = 0,
        });
        try
        {
            var identity = directory.Identity;
            if (_options.Join is { } contact
                && identity is { ClusterId: not 0, HasEntered: false, Genesis.Members: [_] }
                && !KnowsOthers(directory))
            {
                throw new NodeFailedException(
                    $"{directory.Path} belongs to another cluster, which node {_options.NodeId} bootstrapped, so the node "
                    + $"can't join the cluster of {contact}. Start it without --join, or with an empty data directory.");
            }

            return directory;
        }
        catch
        {
            directory.Dispose();
            throw;
        }
    }

    /// <summary>True if the cluster had other nodes at the last run. Then <c>--join</c> is the present address of one of them.</summary>
    private static bool KnowsOthers(DataDirectory directory) =>
        TableCodec.Decode(directory.Topology.Read(), directory.ClusterId, out _).Nodes
            .Any(node => node.Record.Node != directory.NodeId.Value);

    /// <summary>Serves probes, and answers all else <c>not_joined</c>, until the node has joined or bootstrapped a cluster.</summary>
    private async Task EnterAsync(DataDirectory directory, ILogger log, CancellationToken cancellation)
    {
        var entry = new ClusterEntry(_options, directory, log);
        _entry = entry;
        await ListenRpcAsync(Services(entry.Invitee, served: null), cancellation);
        if (_options.Enters)
        {
            var next = NotServing() ?? "";
            log.WaitsToBeAdded(Http, Rpc, next);
            _options.OnWaitingToJoin?.Invoke();
        }

        await entry.RunAsync(cancellation);
    }

    private ClusterMember CurrentAddress(ClusterMember member)
    {
        foreach (var current in _options.InitialCluster)
        {
            if (current.Node == member.Node)
            {
                return current;
            }
        }

        return member;
    }

    private void CloseFiles()
    {
        _loops.Dispose();
        _audit?.Dispose();
        _wal?.Dispose();
        _directory?.Dispose();
    }
}
