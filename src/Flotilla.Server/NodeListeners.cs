using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Machines.Sockets;
using Flotilla.Node;
using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Http;
using Flotilla.Server.Redis;
using Flotilla.Wire.Rpc;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server;

/// <summary>The ports of a node, for HTTP, RPC and Redis, and the addresses that it advertises for them.</summary>
internal sealed class NodeListeners(
    NodeOptions options, NodeStartup startup, ProcessSecurity security, EventLoops loops, ProblemRegistry problems, ILoggerFactory loggers)
    : IAsyncDisposable
{
    private readonly RequestMemory _requestMemory = new(MemoryBudget.OfProcess.RequestBytes);
    private HttpServer? _http;
    private RpcListener? _rpc;
    private RedisServer? _redis;

    /// <summary>The HTTP address, with the real port instead of 0.</summary>
    public HostPort Http { get; private set; } = options.Http;

    /// <summary>The RPC address, with the real port instead of 0.</summary>
    public HostPort Rpc { get; private set; } = options.Rpc;

    /// <summary>The listeners for Redis clients; null if the node has none.</summary>
    public RedisServer? Redis => _redis;

    /// <summary>Whether the RPC port is open.</summary>
    public bool IsRpcOpen => _rpc is not null;

    /// <summary>The addresses that other machines use for the Redis ports.</summary>
    public RedisAddresses RedisAddresses => new(
        Advertised(_redis?.Address), Advertised(_redis?.ClusterAddress), Advertised(_redis?.SentinelAddress),
        Advertised(_redis?.ReplicaAddress));

    /// <summary>The command with which an operator adds this node to a cluster.</summary>
    public string HowToAdd => JoinAdvice.For(options, Rpc);

    /// <summary>The limits of requests, which all ports share.</summary>
    public RequestLimits Limits => new()
    {
        ForwardDefault = options.Forward,
        MaxKeyBytes = options.Replica.MaxKeyBytes,
        MaxValueBytes = options.Replica.MaxValueBytes,
        Memory = _requestMemory,
    };

    private bool ServesRedis => (options.Resp ?? options.RespCluster) is not null;

    /// <summary>Why this node does not serve yet, and what to do; null once it does.</summary>
    public string? NotServing()
    {
        // A node that began with an empty directory has no data to load. Once it has a cluster, requests wait for its start instead of
        // being refused.
        if (startup.Entry is { } entry)
        {
            return entry.IsWaiting ? entry.Explain(HowToAdd) : null;
        }

        return startup.Activity is { } doing ? $"Node {options.NodeId} is starting: it is {doing}. It joins its cluster afterwards." : null;
    }

    /// <summary>
    /// The address for other machines. If a listener is open on all addresses, its host is the one in the initial cluster.
    /// </summary>
    public HostPort Reachable(HostPort listen)
    {
        if (!AddressCheck.IsAny(listen.Host))
        {
            return listen;
        }

        // A node that joins a running cluster (Enters) is not in the initial cluster, but it has given an RPC address that others reach.
        var advertisedRpc = options.Enters
            ? options.Rpc.ToString()
            : options.InitialCluster.First(member => member.Node == options.NodeId).Rpc;
        return HostPort.TryParse(advertisedRpc, out var named, out _) ? listen with { Host = named.Host } : listen;
    }

    /// <summary>
    /// Opens the HTTP listener. It comes first: while the node reads its data, which can take minutes, it answers probes, and says
    /// <c>not_joined</c> to everything else.
    /// </summary>
    public async Task ListenHttpAsync(CancellationToken cancellation)
    {
        problems.Register(Obstacles.SourceOf("accepting new connections", () => _http?.Connections.Problem ?? _rpc?.Connections.Problem));
        _http = HttpServer.BuildWaiting(
            new HttpServerOptions(Limits)
            {
                NodeId = options.NodeId.Value,
                Listen = options.Http,
                ListenFlag = options.HttpFlag,
                Loops = loops,
                Credentials = options.Credentials,
                Audit = security.Audit,
                AllowedHosts = options.AllowedHosts,
                Single = options.Single?.Shard,
                Lab = options.Lab,

                // Clients may use two quarters of the open file limit. With a Redis port, HTTP and Redis clients get one quarter each.
                FileQuarters = ServesRedis ? 1 : 2,
                OtherConnections = () => [_rpc?.Connections, _redis?.Connections],
                PendingBootstrap = () => security.Audit is null && options.Credentials is null ? startup.Entry?.Pending : null,
            },
            NotServing,
            () => startup.IsWaiting
                ? new WaitingDocument(options.NodeId.Value, Reachable(Rpc).ToString(), options.Single?.Shard.Value)
                : null,
            hasMetrics: security.Audit is null,
            loggers);
        await _http.StartAsync(cancellation);
        Http = options.Http with { Port = _http.Addresses[0].Port };
    }

    /// <summary>Opens the listeners for Redis clients, if any are configured.</summary>
    public async Task ListenRedisAsync(CancellationToken cancellation)
    {
        if (!ServesRedis)
        {
            return;
        }

        _redis = await RedisServer.StartAsync(
            RedisServerOptions.Of(options, Limits) with
            {
                Audit = security.Audit,
                KnowsUsers = () => security.Audit is null || startup.Shell is { Access.State.IsKnown: true },
                MetricsScope = _http,
                Loops = loops,
            },
            loggers,
            cancellation);
        problems.Register(Obstacles.SourceOf("accepting new connections of Redis clients", () => _redis.Connections.Problem));
        problems.Register(_redis.SubscriptionMemory.Problems);
        problems.Register(_ => _redis.Metrics.Refusals.ProblemsOf(options.NodeId.Value));
    }

    /// <summary>Opens the RPC listener, for other nodes and gRPC clients.</summary>
    public async Task ListenRpcAsync(RpcServices services, CancellationToken cancellation)
    {
        _rpc = await Ports.ListenAsync(
            options, services, loops, loggers, disconnect => new UnsentBytes(_requestMemory, disconnect), cancellation);
        Rpc = options.Rpc with { Port = _rpc.Port };
        var check = new AddressCheck(loggers.CreateLogger("Flotilla.Node"), Machine.Current.ResolveAsync);
        await check.CheckAsync(options, Reachable(Http), Reachable(Rpc), cancellation);
    }

    /// <summary>Makes all ports serve requests, once the node has started.</summary>
    public void Serve(Served served, RpcServices services)
    {
        _http!.Serve(served);
        _rpc!.Serve(services);
        _redis?.Serve(served);
    }

    /// <summary>Closes the HTTP port, and lets its requests finish for the given time.</summary>
    public Task StopHttpAsync(TimeSpan grace) => _http!.StopAsync(grace);

    /// <summary>Closes the RPC port. Its open streams continue until they end, or until the token is cancelled.</summary>
    public Task StopRpcAsync(CancellationToken abort) => _rpc!.StopAsync(abort);

    /// <summary>Closes all ports and their connections at once.</summary>
    public async ValueTask DisposeAsync()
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

    private string? Advertised(HostPort? listen) => listen is { } open ? Reachable(open).ToString() : null;
}
