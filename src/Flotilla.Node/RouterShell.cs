using System.Globalization;
using System.Net.Http.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Operations.Meters;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology.Gossip;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Peers.Reports;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node;

/// <summary>
/// A router without its HTTP server: a gateway without replicas. It learns the cluster id and the nodes' RPC addresses from the
/// <c>/status</c> of any node, and connects to all nodes, which tell it shards and leaders. While no node is connected it asks
/// <c>/status</c> again, because all nodes may have moved.
/// </summary>
public sealed class RouterShell : IShell, IPeerEvents, IAsyncDisposable
{
    private const int RetryMs = 250;
    private static readonly TimeSpan CloseTimeout = TimeSpan.FromMilliseconds(500);

    private static readonly TimeSpan QueryTimeout = TimeSpan.FromSeconds(2);

    private readonly RouterOptions _options;
    private readonly ILogger _log;
    private readonly NodeId _self;
    private readonly ClusterState _cluster;
    private readonly ShellNetwork _network;
    private readonly ShellCore _core;
    private readonly PeerTransport _transport;
    private readonly Gossip _gossip;
    private readonly NodeMeters _meters;
    private readonly Reports _reports;
    private readonly ClockMonitor _clocks;
    private readonly Discovery _discovery;
    private int _ended;
    private int _hasLoggedCluster;
    private ulong _clusterId;

    /// <summary>Builds a router; nothing runs before <see cref="Start"/>.</summary>
    public RouterShell(RouterOptions options, ILoggerFactory loggers)
    {
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(loggers);
        _options = options;
        _log = loggers.CreateLogger("Flotilla.Router");
        Obstacles = new Obstacles(_log);

        // Several routers may run on one machine, so each process needs a name of its own.
        _self = new NodeId($"router-{options.Listen.Port}-{Machine.Current.Random.Next(0x10000):x4}");
        _network = new ShellNetwork(_self, options, new TransportOptions(), firstNodes: [], HandleCallAsync, _log);
        _transport = _network.Transport;
        _cluster = _network.Cluster;
        Problems.Register(_transport.Guard.Problems);
        Problems.Register(Obstacles.ProblemsOf);
        Problems.Register(Obstacles.SourceOf("connecting to nodes", () => _transport.Refusal));
        _gossip = new Gossip(_cluster, _transport, new GossipOptions(0, null, 0, 0), GossipTable.Empty, saver: null, _log);
        _core = new ShellCore(options, _network, _gossip, Problems, node: null, _log);
        Problems.Register(process => SecurityWarnings.Of(process, options.Credentials, options.Auth, _core.Access));
        _meters = new NodeMeters(
            new MeterSources(
                () => _core.Status.Now,
                static () => [],
                _core.Gateway.Meter,
                () => _core.Gateway.InFlight,
                () => _transport.QueuedBytes,
                static () => default));
        Problems.Register(_ => _meters.Problems);
        _reports = new Reports(_self, isRouter: true, _meters, () => _transport.Links);
        _clocks = new ClockMonitor(_self, _transport, _core.Clock, _log);
        _discovery = new Discovery(this);
    }

    /// <summary>The operations that currently fail in this process, and are being retried.</summary>
    public Obstacles Obstacles { get; }

    /// <summary>Collects the problems that the router reports about itself.</summary>
    public ProblemRegistry Problems { get; } = new();

    /// <inheritdoc/>
    public IGateway Gateway => _core.Gateway;

    /// <inheritdoc/>
    public IInsightCalls InsightCalls => _core.InsightCalls;

    /// <inheritdoc/>
    public IWatches Watches => _core.Watches;

    /// <inheritdoc/>
    public IClusterChanges Changes => _core.Changes;

    /// <inheritdoc/>
    public IBackupSnapshots BackupSnapshots => _core.BackupSnapshots;

    /// <inheritdoc/>
    public IAccess Access => _core.Access;

    /// <inheritdoc/>
    public IReports Reports => _reports;

    /// <summary>Starts to look for the cluster.</summary>
    public void Start()
    {
        _meters.Start(Obstacles, fatal: null);
        _core.Access.Start(Obstacles, fatal: null);
        _gossip.Start(self: null, Obstacles, fatal: null);
        _clocks.Start(Obstacles, fatal: null);
        _core.Status.Survey.Silences.Start(Obstacles, fatal: null);
        _discovery.Start(Obstacles, fatal: null);
    }

    /// <summary>Stops: closes its sessions at the shards, and answers the requests under way as their streams end.</summary>
    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _ended, 1) == 0)
        {
            await _discovery.DisposeAsync();
            await _clocks.DisposeAsync();
            await _core.Status.Survey.Silences.DisposeAsync();
            await _meters.DisposeAsync();
            await _core.Access.DisposeAsync();
            await _core.Gateway.CloseSessionsAsync(CloseTimeout);
            await _gossip.DisposeAsync();
            await _transport.DisposeAsync();
            _core.Gateway.Dispose();
        }
    }

    int IPeerEvents.Level => _cluster.Level;

    bool IPeerEvents.IsNode(NodeId name) => false;

    void IPeerEvents.OnAll()
    {
        // A router has no replicas.
    }

    void IPeerEvents.OnMessage(Hello from, in PeerEnvelope envelope)
    {
        // A router has no replicas, so a correct node sends it no such message.
    }

    void IPeerEvents.OnRequest(PeerSession session, in CallRequest request)
    {
        if (request.Kind == CallKind.Inquiry)
        {
            _network.Calls.Answer(session, request);
            return;
        }

        // All other requests are meant for a replica, so they are refused.
        var page = request.Kind == CallKind.Scan ? new ScanPage(ResultCode.NotLeader, [], More: false) : null;
        var refusal = CommandResult.Of(ResultCode.NotLeader);
        session.Reply(new CallReply(request.Id, refusal, page, default, null, "a router has no replicas"));
    }

    void IPeerEvents.OnGossip(Hello from, ReadOnlyMemory<byte> message)
    {
        _gossip.Receive(from, message);
        var table = _cluster.Table;
        if (table.IsComplete && Interlocked.Exchange(ref _hasLoggedCluster, 1) == 0)
        {
            _log.RouterLearned(_self, from.ClusterId, table.Shards.Count, _cluster.Nodes.Count);
        }
    }

    void IPeerEvents.OnHeartbeat(Hello from, uint loop)
    {
        // A router is in no group, so no node sends it heartbeats.
    }

    int IPeerEvents.LoopLagMs => 0;

    void IPeerEvents.OnLoopLag(Hello from, int ms)
    {
        // A router takes part in no election.
    }

    void IPeerEvents.OnRegister(Hello from, in RegisterEnvelope envelope)
    {
        // A router has no replicas.
    }

    void IPeerEvents.OnReportRequested(PeerSession session, long from) => _reports.Answer(session, from);

    void IPeerEvents.OnReport(Hello from, NodeReport report) => _reports.Take(from, report);

    void IPeerEvents.OnMove(in MoveEnvelope envelope)
    {
        // A router has no replicas.
    }

    void IPeerEvents.OnPublication(PeerSession from, in Publication publication)
    {
        // A router has no subscribers, so nodes send it none.
    }

    void IPeerEvents.OnUp(PeerSession session)
    {
        _reports.NoteUp(session.Remote);
        session.CompareClocks();
        _cluster.Learn(session.Remote.Node, new NodeAddresses(session.Remote.Http, session.Remote.Rpc, null));
        _gossip.Greet(session);
        _network.WakeRequestsFor(session.Remote.Node);
    }

    void IPeerEvents.OnDown(PeerSession session) => _reports.NoteDown(session.Remote);

    void IPeerEvents.OnClock() => _core.Clock.Refresh();

    void IPeerEvents.OnGone(NodeId peer)
    {
        // A router has no replicas that would have to elect a new leader.
    }

    void IPeerEvents.OnSecond(string reason)
    {
        // This reports a second process with the same data directory, and a router has no data directory.
    }

    // The only calls that a router serves are inquiries: diagnostic questions to the process itself.
    private Task<CallReply> HandleCallAsync(CallRequest call) => _core.InsightCalls.AnswerAsync(call);

    /// <summary>Queries the configured nodes until one describes the cluster. Returns null on success, or the last error.</summary>
    private async Task<string?> DiscoverClusterAsync(HttpClient http, CancellationToken stop)
    {
        string? reason = null;
        foreach (var node in _options.Nodes)
        {
            try
            {
                using var limit = new TimeLimit(QueryTimeout, Machine.Current, stop);
                var status = await http.GetFromJsonAsync($"http://{node}/status", DocumentsJson.Default.StatusDocument, limit.Token);
                reason = status is null ? "it says nothing" : ConnectToNodes(status);
                if (reason is null)
                {
                    return null;
                }
            }
            catch (Exception e) when (
                e is HttpRequestException or OperationCanceledException or System.Text.Json.JsonException or NotSupportedException)
            {
                reason = e is OperationCanceledException ? "no answer in time" : e.Message;
            }

            reason = $"{node}: {reason}";
        }

        return reason;
    }

    /// <summary>Connects to the nodes in the answer. Returns null, or why it did not.</summary>
    private string? ConnectToNodes(StatusDocument status)
    {
        if (!ulong.TryParse(status.ClusterId, NumberStyles.HexNumber, CultureInfo.InvariantCulture, out var clusterId) || clusterId == 0)
        {
            return "it does not know its cluster";
        }

        if (_clusterId != 0 && clusterId != _clusterId)
        {
            return $"it belongs to cluster {clusterId:x16}, and this router to {_clusterId:x16}: restart it to serve the other one";
        }

        _clusterId = clusterId;
        _transport.Guard.Introducer = status.Router ? default : new NodeId(status.Node);
        _core.Status.Survey.Replicas = status.Replicas;
        _transport.Start(
            new Hello(PeerFrame.ProtocolVersion, _self, default, 1, clusterId, _options.Listen.ToString(), null, IsRouter: true),
            this,
            Obstacles,
            fatal: null);
        foreach (var node in status.Nodes)
        {
            _transport.Connect(new NodeId(node.Id), node.Rpc);
        }

        return null;
    }

    private sealed class Discovery(RouterShell router) : PeriodicTask("the search for the cluster")
    {
        private string? _loggedReason;

        protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
        {
            // The bootstrap id tells apart clusters that were started with the same flags. A router that connected during an upgrade got
            // none in its handshakes, so it takes the id from the cluster's replicated settings.
            router._transport.Guard.Adopt(AccessRules.Of(router._cluster.Access.State).BootstrapNumber);
            if (router._transport.Links.Any(static link => link.Session is not null))
            {
                _loggedReason = null;
                return TimeSpan.FromMilliseconds(RetryMs);
            }

            using var http = Machine.Current.HttpClient(QueryTimeout, router._options.Credentials);
            var reason = await router.DiscoverClusterAsync(http, stop);
            if (reason is not null && _loggedReason != reason && !stop.IsCancellationRequested)
            {
                router._log.RouterKnowsNothing(reason, string.Join(", ", router._options.Nodes));
            }

            _loggedReason = reason;
            return TimeSpan.FromMilliseconds(RetryMs);
        }
    }
}
