using System.Net;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Disk;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Compatibility;
using Flotilla.Node.Operations.Joining;
using Flotilla.Node.Operations.Meters;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Server.Grpc;
using Flotilla.Server.Http;
using Flotilla.Server.Redis;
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

/// <content>The listeners, and what they answer before the node belongs to a cluster.</content>
public sealed partial class NodeHost
{
    /// <summary>Why this node does not serve yet, and what to do; null once it does.</summary>
    private string? NotServing()
    {
        if (_entry is { } entry)
        {
            return entry.IsWaiting ? entry.Explain(HowToAdd) : null; // The node has no data to read, so requests wait.
        }

        return _starts is { } doing ? $"Node {_options.NodeId} is starting: it is {doing}. It joins its cluster afterwards." : null;
    }

    /// <summary>The <c>not_joined</c> status for gRPC. Omits the last reply to <c>--join</c>, which could contain this message.</summary>
    private RpcStatus NotJoinedToPeers() => RpcStatus.WithCode(
        RpcCode.Unavailable, "not_joined",
        $"Node {_options.NodeId} belongs to no cluster yet. {(_options.Enters ? HowToAdd : "Its /readyz says what it waits for.")}");

    private string HowToAdd => JoinAdvice.For(_options, Rpc);

    /// <summary>
    /// The address for other machines. If a listener is open on all addresses, its host is the one in the initial cluster.
    /// </summary>
    private HostPort Reachable(HostPort listen)
    {
        if (!AddressCheck.IsAny(listen.Host))
        {
            return listen;
        }

        // A node that joined has given an RPC address that others can reach.
        var own = !_options.Enters ? _options.InitialCluster.First(m => m.Node == _options.NodeId).Rpc : _options.Rpc.ToString();
        return HostPort.TryParse(own, out var named, out _) ? listen with { Host = named.Host } : listen;
    }

    private string? Advertised(HostPort? listen) => listen is { } open ? Reachable(open).ToString() : null;

    private RedisAddresses RedisAddresses =>
        new(Advertised(Resp), Advertised(RespCluster), Advertised(RespSentinel), Advertised(_redis?.ReplicaAddress));

    private RequestLimits Limits => new()
    {
        ForwardDefault = _options.Forward,
        MaxKeyBytes = _options.Replica.MaxKeyBytes,
        MaxValueBytes = _options.Replica.MaxValueBytes,
        Memory = _requestMemory,
    };

    /// <summary>Writes the status into the audit log, if it refuses the other process.</summary>
    private RpcStatus Audited(RpcStatus status, string path, ConnectionSecurity connection)
    {
        if (status.Code is RpcCode.Unauthenticated or RpcCode.PermissionDenied or RpcCode.FailedPrecondition)
        {
            _audit?.Refuse(connection.Identity, connection.From, path, status.Message);
        }

        return status;
    }

    private RpcStatus? Refused(string path, ConnectionSecurity connection) =>
        PeerRules.Refusal(path, connection, _options.Credentials) is { } refusal ? Audited(refusal, path, connection) : null;

    private async Task<RpcStatus> AcceptPeerAsync(RpcDuplex stream)
    {
        if (_entry is { IsWaiting: true } entry)
        {
            await entry.NoteCallerAsync(stream);
            return NotJoinedToPeers();
        }

        await _services.Task.Until(stream.Closed);
        return Audited(await Shell.AcceptPeerAsync(stream), PeerCodec.StreamPath, stream.Security);
    }

    private ValueTask<RpcReply<AdoptReply>> Adopt(Invitee invitee, AdoptRequest request, RpcCall call)
    {
        var reply = invitee.Adopt(request);
        _ = Audited(reply.Status, call.Path, call.Security);
        return new(reply);
    }

    /// <summary>
    /// Opens the HTTP listener. It comes first: while the node reads its data, which can take minutes, it answers probes, and says
    /// <c>not_joined</c> to everything else.
    /// </summary>
    private async Task ListenHttpAsync(CancellationToken cancellation)
    {
        var security = _loggers.CreateLogger("Flotilla.Security");
        _audit = _options.Auth.Mode == AuthMode.Off ? null
            : new AuditLog(_options.AuditLog ?? Path.Combine(_options.DataDir, "audit.log"), security);
        _problems.Register(Obstacles.SourceOf("writing the audit log", () => _audit?.Problem));
        _problems.Register(Obstacles.SourceOf("accepting new connections", () => _http?.Connections.Problem ?? _rpc?.Connections.Problem));
        if (_options.Credentials is { } credentials)
        {
            credentials.Complain = security.CertificatesStay;
            credentials.Refused = _audit is null ? null : _audit.Refuse;
        }

        _http = HttpServer.BuildWaiting(
            new HttpServerOptions(Limits)
            {
                NodeId = _options.NodeId.Value,
                Listen = _options.Http,
                ListenFlag = _options.HttpFlag,
                Loops = _loops,
                Credentials = _options.Credentials,
                Audit = _audit,
                AllowedHosts = _options.AllowedHosts,
                Single = _options.Single?.Shard,
                Lab = _options.Lab,
                FileQuarters = ServesRedis ? 1 : 2, // With a Redis port, the other quarter goes to Redis clients.
                OtherConnections = () => [_rpc?.Connections, _redis?.Connections],
                PendingBootstrap = () => _audit is null && _options.Credentials is null ? _entry?.Pending : null,
            },
            NotServing,
            () => _entry is { IsWaiting: true }
                ? new WaitingDocument(_options.NodeId.Value, Reachable(Rpc).ToString(), _options.Single?.Shard.Value)
                : null,
            hasMetrics: _audit is null,
            _loggers);
        await _http.StartAsync(cancellation);
        Http = _options.Http with { Port = _http.Addresses[0].Port };
    }

    private bool ServesRedis => (_options.Resp ?? _options.RespCluster) is not null;

    /// <summary>Opens the listeners for Redis clients, if any are configured.</summary>
    private async Task ListenRedisAsync(CancellationToken cancellation)
    {
        if (!ServesRedis)
        {
            return;
        }

        _redis = await RedisServer.StartAsync(
            RedisServerOptions.Of(_options, Limits) with
            {
                Audit = _audit,
                KnowsUsers = () => _audit is null || _shell is { Access.State.IsKnown: true },
                MetricsScope = _http,
                Loops = _loops,
            },
            _loggers,
            cancellation);
        _problems.Register(Obstacles.SourceOf("accepting new connections of Redis clients", () => _redis.Connections.Problem));
        _problems.Register(_ => _redis.Metrics.Refusals.ProblemsOf(_options.NodeId.Value));
    }

    /// <summary>What all listeners serve once the node has its data.</summary>
    private Served Served(NodeShell shell)
    {
        if (_options.Credentials is { } credentials)
        {
            credentials.Revocations = Revocations.By(shell.Access);
        }

        var authorizer = _audit is null ? null : new Authorizer(_options.Auth, shell.Access, _audit, shell.Gateway.Clock);
        authorizer?.Start();
        var users = new UserChanges(shell.Access, shell.Gateway.Clock);
        var cluster = new ClusterServices(shell.Watches, shell.Changes, shell.BackupSnapshots, users, shell.Reports, shell.Inquiries);
        var served = new Served(shell.Gateway, authorizer, cluster, _loggers)
        {
            Broadcast = shell.Broadcast,
            Probes = shell.Probes,
            Backups = shell.Backups,
            BulkReads = shell.BulkReads,
            Traffic = { Slow = { ThresholdMicros = (long)_options.SlowRequest.TotalMicroseconds } },
        };
        return _channels.Serve(served, _redis);
    }

    /// <summary>
    /// What the RPC listener serves. Before the node has started (<paramref name="served"/> is null), these are only the calls by which it
    /// gets a cluster. All else is refused until the node belongs to a cluster, and then waits for the start.
    /// </summary>
    private RpcServices Services(Invitee invitee, Served? served)
    {
        var services = new RpcServices(_loggers)
        {
            Later = served is null ? _services.Task : null,
            Refusal = (path, connection) => Refused(path, connection)
                ?? Starting(path)
                ?? (path is JoinCodec.AdoptPath or BootstrapCodec.ProbePath or PeerCodec.StreamPath || _entry is not { IsWaiting: true }
                    ? null
                    : NotJoinedToPeers()),
            Http1Answer = () =>
                $"{Reachable(Rpc)} is where node {_options.NodeId} serves other nodes and gRPC clients (RPC). "
                    + $"HTTP is served at {Reachable(Http)}. Nothing was done.",
        };
        services
            .Duplex(PeerCodec.StreamPath, AcceptPeerAsync)
            .Unary<AdoptRequest, AdoptReply>(JoinCodec.AdoptPath, AdoptRequest.Parser, (request, call) => Adopt(invitee, request, call));
        if (_entry is { IsWaiting: true } entry)
        {
            services.Unary<ProbeRequest, ProbeReply>(BootstrapCodec.ProbePath, ProbeRequest.Parser, (_, _) => new(entry.AnswerProbe()));
        }

        if (served is not null)
        {
            services.Unary<JoinRequest, JoinReply>(
                JoinCodec.Path, JoinRequest.Parser, async (request, call) => await JoinRules.AnswerAsync(Shell, request, call, served));
            new KvService(served, Limits).Register(services);
        }

        return services;
    }

    /// <summary>The refusal of a node that reads its data; null afterwards. Clients try another node, and nodes wait for it.</summary>
    private RpcStatus? Starting(string path) => _entry is null && NotServing() is { } why
        ? RpcStatus.WithCode(
            RpcCode.Unavailable, path is PeerCodec.StreamPath or JoinCodec.Path ? NodeShell.NotYetCode : "not_joined", why)
        : null;

    /// <summary>Opens the RPC listener, for other nodes and gRPC clients.</summary>
    private async Task ListenRpcAsync(RpcServices services, CancellationToken cancellation)
    {
        _rpc = await Ports.ListenAsync(_options, services, _loops, _loggers, cancellation);
        Rpc = _options.Rpc with { Port = _rpc.Port };
        var check = new AddressCheck(_loggers.CreateLogger("Flotilla.Node"), Machine.Current.ResolveAsync);
        await check.CheckAsync(_options, Reachable(Http), Reachable(Rpc), cancellation);
    }

    private async Task CloseListenersAsync()
    {
        if (_http is not null)
        {
            await _http.DisposeAsync();
        }

        if (_redis is not null)
        {
            await _redis.DisposeAsync();
        }

        if (_rpc is not null)
        {
            await _rpc.DisposeAsync();
        }
    }
}
