using Flotilla.Contracts;
using Flotilla.Machines.Sockets;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Compatibility;
using Flotilla.Node.Gateways;
using Flotilla.Node.Gateways.Backups;
using Flotilla.Node.Gateways.Transactions;
using Flotilla.Node.Gateways.Watching;
using Flotilla.Node.Network;
using Flotilla.Node.Operations;
using Flotilla.Node.Operations.Admin;
using Flotilla.Node.Operations.Joining;
using Flotilla.Node.Operations.Meters;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Topology.Gossip;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Microsoft.Extensions.Logging;
using Addresses = Flotilla.Topology.Descriptors.NodeAddresses;

namespace Flotilla.Node;

/// <summary>
/// A node without its HTTP and gRPC servers, built from five parts. Each uses only those before it:
/// <list type="number">
/// <item><b>Network</b>: the streams to other processes.</item>
/// <item><b>Cluster</b>: the routing table, which gossip keeps up to date.</item>
/// <item><b>Replicas</b>: the shards' replicas here, with their loops, log, snapshots and memory.</item>
/// <item><b>Gateways</b>: the requests of clients, and those that other nodes forward.</item>
/// <item><b>Operations</b>: commands of operators, and all that the node does by itself.</item>
/// </list>
/// What arrives from other processes comes in through <see cref="IPeerEvents"/>, which <see cref="Start"/> gives to the network.
/// </summary>
/// <remarks>
/// The order at the start: the disk is checked, then the loops may elect, then the streams open, and last come gossip and the periodic
/// tasks. The end has the reverse order. Call <see cref="Start"/>, pass peers' streams to <see cref="AcceptPeerAsync"/>, and call once
/// <see cref="StopAsync"/> or <see cref="AbortAsync"/>.
/// </remarks>
public sealed partial class NodeShell : IShell, IAsyncDisposable
{
    /// <summary>Further event loops share streams, so that a large cluster does not need too many connections.</summary>
    private const int MaxStreamsPerPeer = 16;

    private static readonly TimeSpan HandoverTimeout = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan SettleTimeout = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan CloseTimeout = TimeSpan.FromMilliseconds(500);

    private readonly NodeOptions _options;
    private readonly NodeState _state;
    private readonly ILogger _log;
    private readonly ShellNetwork _network;
    private readonly ShellCore _core;
    private readonly PeerTransport _transport;
    private readonly PubSubBroadcast _broadcast;
    private readonly ClusterState _cluster;
    private readonly TopologySaver _saver;
    private readonly Gossip _gossip;
    private readonly LocalReplicas _replicas;
    private readonly RequestServer _requests;
    private readonly KeptSnapshots _keptSnapshots;
    private readonly BulkReads _bulkReads;
    private readonly JoinResponder _joinResponder;
    private readonly NodeOperations _operations;
    private readonly TaskCompletionSource<Exception> _failed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _ended;

    /// <summary>Builds a node; nothing runs before <see cref="Start"/>. The event loops must run until the node has stopped.</summary>
    public NodeShell(NodeOptions options, NodeState state, EventLoops loops, ILoggerFactory loggers)
    {
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(state);
        ArgumentNullException.ThrowIfNull(loggers);
        _options = options;
        _state = state;
        _log = loggers.CreateLogger("Flotilla.Node");

        var streams = new TransportOptions
        {
            Loops = loops,
            Contacts = PeerContact.Of(options),
            MaxQueueBytes = MemoryBudget.OfProcess.PeerQueueBytes,
        };
        NodeId[] firstNodes = [.. state.Genesis.Members.Select(static member => member.Node)];
        _network = new ShellNetwork(options.NodeId, options, streams, firstNodes, HandleCallAsync, _log);
        _transport = _network.Transport;
        _cluster = _network.Cluster;
        state.Problems.Register(state.Obstacles.ProblemsOf);
        state.Problems.Register(Obstacles.SourceOf("connecting to other nodes", () => _transport.Refusal));
        _transport.Guard.AssignedBootstrapId = state.AssignedBootstrapId;
        state.Problems.Register(_transport.Guard.Problems);
        _broadcast = new PubSubBroadcast(() => _transport.Links.Select(static link => link.Session));

        _cluster.LearnTraits(options.NodeId, options.Zone is null ? default : new(options.Zone) { ReplaceAfter = options.ReplaceAfter });
        _cluster.LearnDirectory(options.NodeId, state.Incarnation);
        foreach (var member in state.Genesis.Members.Concat(state.Known))
        {
            var httpAddress = options.PeerHttp.TryGetValue(member.Node, out var peer) ? peer.ToString() : null;
            _cluster.Learn(member.Node, new NodeAddresses(httpAddress, member.Rpc, null));
        }

        _saver = new TopologySaver(bytes => state.Topology.Write(bytes));
        var gossipOptions = new GossipOptions(state.Genesis.ClusterId, options.NodeId.Value, state.Incarnation.Value, state.BootNumber);
        _gossip = new Gossip(_cluster, _transport, gossipOptions, KeptTopology.Read(state, _log), _saver, _log);

        var rescued = new RescuedValues(MemoryBudget.OfProcess.Watches(Machine.Current.MaxOpenFiles).MaxQueuedBytes);
        var replicaOptions = options with { Replica = options.Replica with { ValueRescuer = rescued } };
        _replicas = new LocalReplicas(replicaOptions, state, loops, _transport, _cluster, _gossip, Fail, _log);

        _joinResponder = new JoinResponder(options, state, _cluster, _transport);
        var adoption = new NodeAdoption(_transport, new Inviter(options.NodeId, () => _joinResponder.Introduction, options.Credentials));
        var parts = new NodeParts(options, state, _replicas, new WatchServer(rescued), adoption);
        _core = new ShellCore(options, _network, _gossip, state.Problems, parts, _log);
        _requests = new RequestServer(_cluster, _transport, parts.Watches);
        _bulkReads = new BulkReads(_cluster, _replicas.Records.Writer, Fail);
        _keptSnapshots = new KeptSnapshots(_cluster, _replicas.Records.Writer, _network.Calls);
        Backups = new BackupServer(_cluster, _replicas.Records.Writer, _keptSnapshots, _replicas.Throttle, options.RequestTimeout);

        _operations = new NodeOperations(parts, _network, _gossip, _core, _log);
        _operations.Add(new TransactionSweeper(_replicas, _gossip, _core.Gateway.Coordinator.Settler));
        _operations.Add(_keptSnapshots);
        var servesRedis = options.Resp is not null || options.RespCluster is not null;
        if (servesRedis)
        {
            _operations.Add(new PeriodicCheck("the search for shards that are down", () =>
            {
                _core.Gateway.Probes.Outages.Check();
                return Outages.PollIntervalMs;
            }));
        }

        if (options.Single is { } single)
        {
            _operations.Add(new OwnShard(
                single, options.Rpc, options.Join is not null, _cluster, _gossip, _replicas.Host, _operations.Admin, Changes, _log));
        }
    }

    /// <inheritdoc/>
    public IGateway Gateway => _core.Gateway;

    /// <summary>Probes the shards independently of client requests.</summary>
    public IShardProbes Probes => _core.Gateway.Probes;

    /// <summary>Backs up shards.</summary>
    public IBackups Backups { get; }

    /// <inheritdoc/>
    public IBackupSnapshots BackupSnapshots => _core.BackupSnapshots;

    /// <inheritdoc/>
    public IInsightCalls InsightCalls => _core.InsightCalls;

    /// <summary>Reads many records of the replicas here.</summary>
    public IBulkReads BulkReads => _bulkReads;

    /// <inheritdoc/>
    public IWatches Watches => _core.Watches;

    /// <summary>Brings messages of clients to the subscribers at all nodes.</summary>
    public IPubSubBroadcast Broadcast => _broadcast;

    /// <inheritdoc/>
    public IClusterChanges Changes => _core.Changes;

    /// <inheritdoc/>
    public IAccess Access => _core.Access;

    /// <inheritdoc/>
    public IReports Reports => _operations.Reports;

    /// <summary>The local replicas. They belong to their loops, so only the simulator may inspect them, between two events.</summary>
    public IEnumerable<Shards.Replica> Replicas => _replicas.Host.Replicas.Select(static hosted => hosted.Replica);

    /// <summary>
    /// Completes, with the reason, when the node can't continue. Its host must then exit without answering any further request.
    /// </summary>
    public Task<Exception> Failed => _failed.Task;

    /// <summary>Starts the loops, the log writer and the streams. The listeners should be open already.</summary>
    /// <param name="http">This node's HTTP address, which is advertised to other nodes.</param>
    /// <param name="rpc">This node's RPC address.</param>
    /// <param name="redis">This node's addresses for Redis clients.</param>
    public void Start(HostPort http, HostPort rpc, RedisAddresses redis)
    {
        ArgumentNullException.ThrowIfNull(redis);
        _cluster.Learn(_options.NodeId, new NodeAddresses(http.ToString(), rpc.ToString(), redis));
        _log.NodeStarts(_options.NodeId, _state.Genesis.ClusterId, _state.BootNumber, _replicas.Host.Count, _replicas.Host.Loops.Count);
        _replicas.Start();
        _broadcast.Expect(_cluster.Nodes.Keys.Where(node => node != _options.NodeId), isGone: _core.Status.IsGone);
        _broadcast.Start(_state.Obstacles, Fail);
        _transport.Start(
            new Hello(
                PeerFrame.ProtocolVersion,
                _options.NodeId,
                _state.Incarnation,
                _state.BootNumber,
                _state.Genesis.ClusterId,
                http.ToString(),
                rpc.ToString(),
                IsRouter: false)
            {
                OnlyShard = _options.Single?.Shard,
                Process = Machine.Current.UniqueNumber(),
                FirstFlags = _state.Flags.ToLines(),
                HasJoined = _state.HasEntered,
                MaxStreams = Math.Min(_replicas.Host.Loops.Count, MaxStreamsPerPeer),
            },
            this,
            _state.Obstacles,
            Fail);
        _gossip.ConnectAll();
        _saver.Start(_state.Obstacles, Fail);
        var addresses = new Addresses(http.ToString(), rpc.ToString(), redis.Single, redis.Cluster)
        {
            RespSentinel = redis.Sentinel,
            RespReplica = redis.Replica,
        };
        _gossip.Start(addresses, _state.Obstacles, Fail);
        _operations.Start(_state.Obstacles, Fail);
    }

    /// <summary>Serves a stream that a node or router has opened, until it ends.</summary>
    public Task<RpcStatus> AcceptPeerAsync(RpcDuplex stream) => _transport.AcceptAsync(stream);

    /// <summary>Tells a new node about this cluster, unless another node has the same name.</summary>
    public RpcReply<Wire.Protos.JoinReply> Join(Wire.Protos.JoinRequest request) => _joinResponder.Answer(request);

    /// <summary>
    /// The first step of a graceful shutdown. Hands the leadership of all shards to other voters, and returns when the new leaders are
    /// known, or after two seconds. The node continues to serve by forwarding, and avoids leading again.
    /// </summary>
    public Task HandOverAsync()
    {
        _cluster.SetAvoidsLeadership(AvoidanceReason.Leaves, true);
        _gossip.Announce();
        var handover = _replicas.Handover.FinishAsync(HandoverTimeout);

        // Redis Sentinels must stop sending clients to this node before it closes its ports. So also wait for a gossip exchange with the
        // other nodes: a node that has answered it has read the announcement above.
        var hasSentinels = _cluster.Nodes.Values.Any(static node => node.Redis?.Sentinel is not null);
        return hasSentinels ? Task.WhenAll(handover, _gossip.Comparisons.CatchUpAsync()) : handover;
    }

    /// <summary>
    /// The second step of a graceful shutdown, once this node's own clients send no new requests. Waits, for a second at most, until every
    /// request is answered and the answers are sent. Then it closes its sessions at the shards.
    /// </summary>
    public async Task SettleAsync()
    {
        await _replicas.Handover.SettleAsync(() => _core.Gateway.InFlight, SettleTimeout);
        await _core.Gateway.CloseSessionsAsync(CloseTimeout);
    }

    /// <summary>
    /// The last step of a graceful shutdown, after <see cref="HandOverAsync"/> and <see cref="SettleAsync"/>. Stops the loops, syncs the
    /// log and closes the streams. Requests without an answer get indeterminate or not_leader. The log may be closed afterwards.
    /// </summary>
    /// <param name="awaitPublished">Waits until the pub/sub messages that the replicas have handed over so far are published.</param>
    public async Task StopAsync(Func<Task> awaitPublished)
    {
        ArgumentNullException.ThrowIfNull(awaitPublished);
        if (Interlocked.Exchange(ref _ended, 1) == 0)
        {
            await _operations.DisposeAsync();
            await _replicas.StopLoopsAsync();
            _core.Gateway.Dispose();
            _operations.KeepAtEnd();
            await _replicas.StopLogAsync();

            // A replica that still leads publishes until its loop stops. Only now can other nodes be told that nothing more will come.
            await awaitPublished();
            await _broadcast.EndAsync().Within(CloseTimeout).Quietly();
            await EndStreamsAsync();
            if (!Failed.IsCompleted)
            {
                _replicas.Records.Writer.WriteLast(_replicas.Host.Replicas);
            }

            _saver.KeepAtEnd();
            _log.NodeStopped(_options.NodeId);
        }
    }

    /// <summary>Stops like a crash, for tests and after a failure: it hands nothing over and writes nothing more.</summary>
    public async Task AbortAsync()
    {
        if (Interlocked.Exchange(ref _ended, 1) == 0)
        {
            await _replicas.AbortAsync();
            _core.Gateway.Dispose();
            await _operations.DisposeAsync();
            await EndStreamsAsync();
        }
    }

    /// <summary>Calls <see cref="AbortAsync"/> unless the node has stopped already.</summary>
    public async ValueTask DisposeAsync() => await AbortAsync();

    private void Fail(Exception reason)
    {
        if (_failed.TrySetResult(reason))
        {
            _log.NodeFailed(_options.NodeId, reason.Message);
        }
    }

    private async Task EndStreamsAsync()
    {
        _keptSnapshots.DropAll();
        await _bulkReads.DisposeAsync();
        await _replicas.DisposeAsync();
        await _gossip.DisposeAsync();
        await _saver.DisposeAsync();
        await _transport.DisposeAsync();
        await _broadcast.DisposeAsync();
    }
}
