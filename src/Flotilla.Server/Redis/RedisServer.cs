using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography;
using System.Text;
using Flotilla.Contracts;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;
using Flotilla.Node;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Commands;
using Flotilla.Server.Redis.Connection;
using Flotilla.Server.Redis.Masters;
using Flotilla.Server.Redis.PubSub;
using Flotilla.Server.Redis.Statistics;
using Flotilla.Server.Redis.Tracking;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Redis;

/// <summary>
/// The listeners for Redis clients. The standalone port looks like a single Redis server, however the cluster is sharded, and the cluster
/// port speaks Redis Cluster. Each connection is a task (<see cref="CommandLoop"/>) on one of the node's <see cref="EventLoops"/>. The
/// server translates commands into requests, and makes no decisions.
/// </summary>
public sealed partial class RedisServer : IAsyncDisposable
{
    private const string ClusterFlag = "--resp-cluster";
    private const string ReplicaFlag = "--resp-replica";
    private const string SentinelFlag = "--resp-sentinel";

    private readonly BulkPlaces _bulkPlaces;
    private readonly ILogger _log;
    private readonly TlsConnections? _tls;
    private readonly List<Acceptor> _acceptors = [];
    private readonly List<Task> _accepting = [];
    private readonly ConcurrentDictionary<long, (LoopSocket Socket, Task Ended)> _openSockets = new();
    private readonly Lazy<long> _firstTicket = new(static () => (long)Machine.Current.UniqueNumber() << 32);
    private RedisServer? _sentinelPort; // The Sentinel port has its own clients and subscribers.
    private volatile bool _isLoading = true;
    private volatile bool _isStopping;
    private long _lastId;
    private long _lastTicket;

    // The Sentinel port is a second instance of this class. For that instance, dataServer is the server of the other ports.
    private RedisServer(RedisServerOptions options, ILoggerFactory loggers, RedisServer? dataServer = null)
    {
        Options = options;
        _bulkPlaces = new BulkPlaces(options.Memory);
        Intake = new Intake(options);
        Scripts = new KnownScripts(options.Scripts);
        _log = loggers.CreateLogger<RedisServer>();
        Connections = dataServer?.Connections ?? new ConnectionLimit("redis", 1, options.MaxConnections, _log, keepsIdle: true);
        Metrics = new RedisMetrics(options.MetricsScope ?? this, () => Clients.Values, Connections.Most);
        Tracker = new Tracker(options.Memory.MaxBytes / 4, _log);
        Metrics.ObserveTracking(() => Tracker.Counts);
        ClientIdBase = ClientIdBaseOf($"{Machine.Current.Process} {options.Listen} {options.ListenAsCluster} {Started:O}");
        Context = new ServerContext(options, new Served(new NoCluster(), loggers: loggers))
        {
            DefaultDatabase = options.Database,
            RequestTimeout = options.RequestTimeout,
            ScriptTimeLimitMs = options.Scripts.TimeLimitMs,
        };
        Subscribers = new Subscribers(options.Memory.MaxBytes, _log);
        SubscriptionMemory = dataServer?.SubscriptionMemory ?? new SubscriptionMemory(options.SubscriptionBytes);
        Metrics.AddSubscriptions(() => SubscriptionMemory.Held, SubscriptionMemory.MaxBytes);
        _tls = options.Credentials is { } credentials ? new TlsConnections(credentials, protocol: null, _log) : null;
        Loops = new ConnectionLoops(options.Loops ?? Machine.Current.SharedLoops);
        Sentinel = dataServer is null ? null : new Sentinel(this, dataServer);
    }

    /// <summary>The limit on the server's connections.</summary>
    public ConnectionLimit Connections { get; }

    /// <summary>The address that looks like a single Redis, with the real port instead of 0; null for none.</summary>
    public HostPort? Address { get; private set; }

    /// <summary>The address that speaks Redis Cluster, with the real port instead of 0; null for none.</summary>
    public HostPort? ClusterAddress { get; private set; }

    /// <summary>The address of the listener for clients of Redis Sentinel; null if there is none.</summary>
    public HostPort? SentinelAddress { get; private set; }

    /// <summary>The address that Sentinels list as a replica; null if there is none.</summary>
    public HostPort? ReplicaAddress { get; private set; }

    /// <summary>The master that this node's Sentinel port names; null if there is none.</summary>
    internal SentinelInstance? SentinelMaster => _sentinelPort?.Sentinel!.State.Master;

    /// <summary>The Sentinel, if this server is the listener for clients of Redis Sentinel; otherwise null.</summary>
    internal Sentinel? Sentinel { get; }

    /// <summary>The services and settings that all clients share.</summary>
    internal ServerContext Context { get; }

    /// <summary>The gateway and the other services of the process. While the node loads its data, the gateway knows no shards.</summary>
    internal Served Served => Context.Served;

    /// <summary>True while the node has not joined its cluster yet, or is loading its data.</summary>
    internal bool IsLoading => _isLoading;

    /// <summary>The counters of both ports.</summary>
    internal RedisMetrics Metrics { get; }

    /// <summary>The number of connections that the server has accepted.</summary>
    internal long Accepted => Volatile.Read(ref _lastId);

    internal RedisServerOptions Options { get; }

    /// <summary>The event loops that serve the connections.</summary>
    internal ConnectionLoops Loops { get; }

    internal KnownScripts Scripts { get; }

    /// <summary>Counts the requests in flight, and their memory.</summary>
    internal Intake Intake { get; }

    /// <summary>
    /// What is added to a connection's number to get its client id. It almost always differs between nodes, so that an id from another
    /// node, for example in a <c>REDIRECT</c>, is unlikely to name a client here.
    /// </summary>
    internal long ClientIdBase { get; }

    /// <summary>Tells clients when the keys in their caches change.</summary>
    internal Tracker Tracker { get; }

    /// <summary>The connected clients, by the numbers of their connections.</summary>
    internal ConcurrentDictionary<long, RedisClient> Clients { get; } = new();

    /// <summary>The clients that get published messages.</summary>
    internal Subscribers Subscribers { get; }

    /// <summary>The memory of the subscriptions on all ports.</summary>
    internal SubscriptionMemory SubscriptionMemory { get; }

    /// <summary>The cursors of the <c>SCAN</c> iterations in progress, including those of other nodes.</summary>
    internal ScanCursors Cursors { get; } = new();

    /// <summary>The masters that are reported to Redis Cluster clients.</summary>
    internal KnownMasters Masters { get; } = new();

    /// <summary>When the server was started.</summary>
    internal DateTimeOffset Started { get; } = Machine.Current.GetUtcNow();

    /// <summary>True while the server is stopping. Clients then get replies only to the commands that they have already sent.</summary>
    internal bool IsStopping => _isStopping;

    /// <summary>
    /// Opens the listeners. Until <see cref="Serve"/> they answer as a Redis that loads its data, and the Sentinel port refuses
    /// connections. Only that makes all libraries try the next Sentinel: node-redis 5.8 hangs if a connection ends during its handshake.
    /// </summary>
    /// <exception cref="NodeFailedException">An address can't be listened on; the message says why and what to do.</exception>
    public static async Task<RedisServer> StartAsync(
        RedisServerOptions options, ILoggerFactory loggers, CancellationToken cancellation = default)
    {
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(loggers);
        var server = new RedisServer(options, loggers);
        try
        {
            server.Address = await server.ListenAsync(options.Listen, "--resp", cancellation);
            server.ClusterAddress = await server.ListenAsync(options.ListenAsCluster, ClusterFlag, cancellation);
            server.ReplicaAddress = await server.ListenAsync(options.ListenAsReplica, ReplicaFlag, cancellation);
            if (options.ListenAsSentinel is not null)
            {
                server._sentinelPort = new RedisServer(options with { MetricsScope = null }, loggers, dataServer: server);
                server.SentinelAddress = await server._sentinelPort.ListenAsync(options.ListenAsSentinel, SentinelFlag, cancellation);
            }

            return server;
        }
        catch
        {
            await server.DisposeAsync();
            throw;
        }
    }

    /// <summary>
    /// Returns an id for a blocking command that is unique across all processes: a random number in the upper 32 bits, plus a counter.
    /// </summary>
    internal long NewTicket() => _firstTicket.Value + Interlocked.Increment(ref _lastTicket);

    /// <summary>The connected client with an id; null if there is none.</summary>
    internal RedisClient? FindClient(long id) => Clients.GetValueOrDefault(id - ClientIdBase);

    /// <summary>Ends the loading state, and starts to serve commands with the given services.</summary>
    public void Serve(Served served)
    {
        ArgumentNullException.ThrowIfNull(served);
        Subscribers.Notified = () => served.Users?.KeyspaceEvents ?? default;
        served.Broadcast?.Serve(Subscribers, Cursors.Hear);
        Context.Served = served;
        _isLoading = false;
        if (_sentinelPort is { } port)
        {
            port.Context.Served = served;
            port.Sentinel!.Start();
            port._isLoading = false;
            port.ListenAsSentinel();
        }
    }

    /// <summary>Closes the connections of all but the cluster port, each after the replies to the commands that have arrived.</summary>
    internal void EndConnections()
    {
        foreach (var client in Clients.Values.Where(static client => !client.Ends.IsCluster))
        {
            if (_openSockets.TryGetValue(client.Ends.Id, out var open))
            {
                open.Socket.EndReading();
            }
        }
    }

    /// <summary>Stops only the Sentinel port, as <see cref="StopAsync"/> does.</summary>
    public Task StopSentinelAsync(CancellationToken cancellation) => _sentinelPort?.StopAsync(cancellation) ?? Task.CompletedTask;

    /// <summary>Stops listening. Commands in flight may finish until the token is cancelled; then their connections are closed.</summary>
    public async Task StopAsync(CancellationToken cancellation)
    {
        _isStopping = true;
        await StopSentinelAsync(cancellation);
        _acceptors.ForEach(static acceptor => acceptor.Dispose());
        foreach (var accepting in _accepting)
        {
            await accepting;
        }

        foreach (var (socket, _) in _openSockets.Values)
        {
            socket.EndReading();
        }

        await Waits.All(_openSockets.Values.Select(static open => open.Ended)).Until(cancellation).Quietly();
        foreach (var (socket, _) in _openSockets.Values)
        {
            socket.Abort();
        }

        if (Tracker.UnusedWatchesClosed is { IsCompleted: false } closing)
        {
            await closing.Until(cancellation).Quietly();
        }
    }

    /// <summary>Stops at once and closes all connections.</summary>
    public async ValueTask DisposeAsync()
    {
        await StopAsync(new CancellationToken(canceled: true));
        Metrics.Dispose();
        _sentinelPort?.Metrics.Dispose();
    }

    // Some programs read a client id into a 32-bit integer. With this base, the ids of the first 148 million connections fit.
    private static long ClientIdBaseOf(string process)
    {
        var hash = BitConverter.ToUInt32(SHA256.HashData(Encoding.UTF8.GetBytes(process)));
        return hash % 2000 * 1_000_000L;
    }

    // Listens on all addresses of a host, and returns the address with its real port. Null if no address is wanted, or if the port is in
    // use and the node may run without it. `flag` is the command-line flag of the address, which also tells the kind of port.
    private async Task<HostPort?> ListenAsync(HostPort? wanted, string flag, CancellationToken cancellation)
    {
        if (wanted is not { } address)
        {
            return null;
        }

        var opened = new List<Acceptor>();
        try
        {
            foreach (var ip in await Acceptor.ResolveAsync(address.Host, cancellation))
            {
                try
                {
                    opened.Add(new Acceptor(new IPEndPoint(ip, address.Port), Connections, listensLater: Sentinel is not null));
                    address = address with { Port = opened[0].Address.Port }; // After port 0, all addresses use the first one's port.
                }
                catch (SocketException e) when (opened.Count > 0 && IPAddress.IsLoopback(ip)
                    && e.SocketErrorCode is SocketError.AddressNotAvailable or SocketError.AddressFamilyNotSupported)
                {
                    // Skip this address: localhost may resolve to an IPv6 address even on a machine without IPv6.
                }
            }
        }
        catch (SocketException e)
        {
            opened.ForEach(static acceptor => acceptor.Dispose());
            var why = $"Redis clients can't be served on {address}: " + ListenFailures.Describe(address, $"{flag} HOST:PORT", e);
            if (!Options.IfFree || e.SocketErrorCode != SocketError.AddressAlreadyInUse)
            {
                throw new NodeFailedException(why, e);
            }

            RunsWithoutPort(_log, why);
            return null;
        }

        _acceptors.AddRange(opened);
        if (Sentinel is null)
        {
            _accepting.AddRange(opened.Select(acceptor => AcceptAllAsync(acceptor, flag)));
        }

        return address;
    }

    private void ListenAsSentinel()
    {
        foreach (var acceptor in _acceptors)
        {
            acceptor.Listen();
            _accepting.Add(AcceptAllAsync(acceptor, SentinelFlag));
        }
    }

    private async Task AcceptAllAsync(Acceptor acceptor, string flag)
    {
        // The callback starts to serve each connection, so the loop has nothing else to do.
        while (await acceptor.AcceptAsync(accepted => StartServing(accepted, flag)) is not null)
        {
        }
    }

    private Task StartServing(TcpSocket accepted, string flag)
    {
        var id = Interlocked.Increment(ref _lastId);
        var ends = new ClientEnds(id, accepted.Remote, accepted.Local, IsCluster: flag == ClusterFlag, IsReplica: flag == ReplicaFlag);
        return ServeAsync(Loops.Add(accepted), ends);
    }

    private async Task ServeAsync(LoopSocket socket, ClientEnds ends)
    {
        var ended = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        _openSockets[ends.Id] = (socket, ended.Task);
        using var connectionClosed = new CancellationTokenSource();
        try
        {
            var admitted = Connections.Add(socket.Abort, connectionClosed.Token);
            var (stream, security) = _tls is null
                ? (socket, new ConnectionSecurity { From = ends.From.Address })
                : await _tls.AcceptAsync(socket, ends.From, socket.Abort, connectionClosed.Token);
            var clientStream = new ClientStream(socket, stream, Options.Memory, _bulkPlaces, Metrics);
            using var client = new RedisClient(this, ends, clientStream, security);
            Clients[ends.Id] = client;
            await new CommandLoop(client).ServeAsync(admitted);
        }
        catch (Exception e) when (e is IOException or AuthenticationException)
        {
            // The client is gone or was refused, or the listener stops.
        }
        catch (Exception e)
        {
            ConnectionFailed(_log, e);
        }
        finally
        {
            _ = Clients.TryRemove(ends.Id, out _);
            await Machine.Current.CancelAsync(connectionClosed);
            await socket.DisposeAsync();
            Loops.Remove(socket);
            _ = _openSockets.TryRemove(ends.Id, out _);
            ended.SetResult();
        }
    }

    [LoggerMessage(1030, LogLevel.Error, "Internal error while a Redis client was served; its connection was closed. Please report it.")]
    private static partial void ConnectionFailed(ILogger logger, Exception exception);

    [LoggerMessage(1032, LogLevel.Warning, "{Reason} The node runs without this port.")]
    private static partial void RunsWithoutPort(ILogger logger, string reason);
}
