using Flotilla.Contracts;
using Flotilla.Machines.Sockets;
using Flotilla.Node;
using Flotilla.Node.Operations.Joining;
using Flotilla.Node.Operations.Meters;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Stopping;
using Flotilla.Storage;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server;

/// <summary>
/// Builds a node from <see cref="NodeOptions"/>: data directory, log, replicas, streams and listeners. Create it with
/// <see cref="StartAsync(NodeOptions, ILoggerFactory, CancellationToken)"/>. End it once, with <see cref="StopAsync"/>, or with
/// <see cref="AbortAsync"/> as in a crash.
/// </summary>
public sealed class NodeHost : IAsyncDisposable
{
    private static readonly TimeSpan RequestGrace = TimeSpan.FromSeconds(1);

    private readonly NodeOptions _options;
    private readonly ILoggerFactory _loggers;
    private readonly NodeStartup _startup = new();
    private readonly NodeChannels _channels = new();
    private readonly ProblemRegistry _problems = new();
    private readonly EventLoops _loops;
    private NodeStorage? _storage;
    private ProcessSecurity? _security;
    private NodeListeners? _listeners;
    private int _ended;

    private NodeHost(NodeOptions options, ILoggerFactory loggers)
    {
        _options = options with { Replica = NodeScripts.AddTo(options, _channels, loggers) };
        _loggers = loggers;
        _loops = new EventLoops(options.Loops);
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
    public HostPort Http => Listeners.Http;

    /// <summary>The RPC address for other nodes and gRPC clients.</summary>
    public HostPort Rpc => Listeners.Rpc;

    /// <summary>The address for Redis clients, with the real port instead of 0; null for none.</summary>
    public HostPort? Resp => Listeners.Redis?.Address;

    /// <summary>The address for Redis Cluster clients, with the real port instead of 0; null for none.</summary>
    public HostPort? RespCluster => Listeners.Redis?.ClusterAddress;

    /// <summary>The address for clients of Redis Sentinel; null if there is none.</summary>
    public HostPort? RespSentinel => Listeners.Redis?.SentinelAddress;

    private NodeShell Shell => _startup.Shell ?? throw new InvalidOperationException("The node has not started.");

    private NodeListeners Listeners => _listeners ?? throw new InvalidOperationException("The node has not started.");

    /// <summary>
    /// Starts a node. Returns when the listeners are open, even if shards have no leader yet. An empty node returns once it has
    /// joined or bootstrapped a cluster, and answers <c>not_joined</c> until then.
    /// </summary>
    /// <exception cref="NodeFailedException">The node can't start; the message says why and what to do.</exception>
    public static async Task<NodeHost> StartAsync(NodeOptions options, ILoggerFactory loggers, CancellationToken cancellation = default)
    {
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(loggers);
        if (MemoryBudget.OfProcess.Refusal(options) is { } refusal)
        {
            throw new NodeFailedException(refusal);
        }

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
            // The handover makes clients connect to their first Sentinel. So this node's Sentinel port closes before it, and not while
            // those clients are connecting.
            using var sentinelGrace = new TimeLimit(RequestGrace, Machine.Current, CancellationToken.None);
            var sentinelStopped = Listeners.Redis?.StopSentinelAsync(sentinelGrace.Token) ?? Task.CompletedTask;
            await Task.WhenAll(Shell.HandOverAsync(), LocalStopCheck.WarnAsync(Gateway, _options.Credentials, _loggers));
            await sentinelStopped;
            using var redisGrace = new TimeLimit(RequestGrace, Machine.Current, CancellationToken.None);
            var redisStopped = Listeners.Redis?.StopAsync(redisGrace.Token) ?? Task.CompletedTask;
            await Listeners.StopHttpAsync(RequestGrace);
            await redisStopped;

            // From here on no new clients are accepted. Open streams continue until the shell closes them. Their time limit starts only
            // once the shell has stopped.
            using var rpcGrace = new TimeLimit(Timeout.InfiniteTimeSpan, Machine.Current, CancellationToken.None);
            var rpcStopped = Listeners.StopRpcAsync(rpcGrace.Token);
            await Shell.SettleAsync();
            await Shell.StopAsync(_channels.SentAsync);
            rpcGrace.Restart(RequestGrace);
            await rpcStopped;
            await Listeners.DisposeAsync();
            CloseFiles();
        }
    }

    /// <summary>Stops immediately, as in a crash: aborts the connections, and neither hands over leadership nor syncs the log.</summary>
    public async Task AbortAsync()
    {
        if (Interlocked.Exchange(ref _ended, 1) == 0)
        {
            // Close the listeners first. In a crash they close with everything else, so probes of other nodes must be refused.
            if (_listeners is not null)
            {
                await _listeners.DisposeAsync();
            }

            if (_startup.Shell is { } shell)
            {
                await shell.AbortAsync();
            }

            CloseFiles();
        }
    }

    /// <summary>Calls <see cref="AbortAsync"/> unless the node has already stopped.</summary>
    public async ValueTask DisposeAsync() => await AbortAsync();

    private async Task BuildAsync(CancellationToken cancellation)
    {
        var log = _loggers.CreateLogger("Flotilla.Node");
        _storage = new NodeStorage(_options);
        var directory = _storage.Directory;
        foreach (var ignored in directory.IgnoredFlags)
        {
            log.FlagIgnored(ignored);
        }

        _security = new ProcessSecurity(_options, _options.AuditLog ?? Path.Combine(_options.DataDir, "audit.log"), _problems, _loggers);
        _listeners = new NodeListeners(_options, _startup, _security, _loops, _problems, _loggers);
        var rpc = new NodeRpcServices(_options, _startup, _listeners, _security, _loggers);

        // Check all ports first: a failed start must not leave a new cluster behind, because this node may be meant to join one.
        await _listeners.ListenHttpAsync(cancellation);
        await _listeners.ListenRedisAsync(cancellation);
        await EnterClusterAsync(_storage, rpc, log, cancellation);
        var genesis = _storage.ComputeGenesis();
        await _storage.CheckConversionAsync(genesis, cancellation);

        // Open the RPC port before the data is loaded, because other nodes take a closed port for a dead node. They must wait for this
        // node instead: it may be the only one that can tell them that their disks were rolled back.
        if (!_listeners.IsRpcOpen)
        {
            await _listeners.ListenRpcAsync(rpc.WhileStarting(InviteeOf(directory)), cancellation);
        }

        var shell = await _storage.LoadAsync(
            genesis, _startup, _problems, new Obstacles(log), state => new NodeShell(_options, state, _loops, _loggers));
        _startup.Shell = shell;
        var served = _channels.Serve(_security.CreateServices(shell), _listeners.Redis);
        shell.Start(_listeners.Reachable(Http), _listeners.Reachable(Rpc), _listeners.RedisAddresses);
        _startup.Activity = null;
        rpc.Serve(InviteeOf(directory), served);
    }

    /// <summary>Returns once the data directory belongs to a cluster. Until then the ports answer probes and <c>not_joined</c>.</summary>
    private async Task EnterClusterAsync(NodeStorage storage, NodeRpcServices rpc, ILogger log, CancellationToken cancellation)
    {
        var directory = storage.Directory;

        // A cluster id of 0 means that the directory belongs to no cluster yet. An initial node that need not wait for others gets its
        // cluster now. Any other node opens its RPC port below, and waits.
        var isEmptyInitialNode = directory.ClusterId == 0 && !_options.Enters;
        if (isEmptyInitialNode && Bootstrapper.BootstrapAtOnce(_options, directory.Incarnation) is { } genesisFlags)
        {
            await Ports.TryAsync(_options, _loops, _loggers, cancellation);
            await ClusterEntry.BootstrapOrJoinAsync(_options, directory, genesisFlags, log, cancellation);
        }

        if (directory.MovedAside is { } aside)
        {
            log.BeginsAnew(_options.NodeId, aside);
        }

        storage.CheckRollback();
        if (directory.ClusterId != 0)
        {
            return;
        }

        var entry = new ClusterEntry(_options, directory, log);
        _startup.Entry = entry;
        await Listeners.ListenRpcAsync(rpc.WhileStarting(entry.Invitee), cancellation);
        if (_options.Enters)
        {
            var next = Listeners.NotServing() ?? "";
            log.WaitsToBeAdded(Http, Rpc, next);
            _options.OnWaitingToJoin?.Invoke();
        }

        await entry.RunAsync(cancellation);
    }

    private Invitee InviteeOf(DataDirectory directory) =>
        _startup.Entry?.Invitee ?? new Invitee(_options.NodeId, directory.Incarnation, directory.ClusterId);

    private void CloseFiles()
    {
        _loops.Dispose();
        _security?.Dispose();
        _storage?.Dispose();
    }
}
