using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Sockets;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// Settings of the listeners for Redis clients. A host name stands for all its addresses, and port 0 for any free port. Immutable.
/// </summary>
/// <param name="limits">The limits on requests.</param>
public sealed record RedisServerOptions(RequestLimits limits) : RequestLimits(limits)
{
    /// <summary>The address that looks like a single Redis; null for none.</summary>
    public HostPort? Listen { get; init; }

    /// <summary>The address that speaks Redis Cluster; null for none.</summary>
    public HostPort? ListenAsCluster { get; init; }

    /// <summary>The address that answers as Redis Sentinel; null for none.</summary>
    public HostPort? ListenAsSentinel { get; init; }

    /// <summary>The address that Sentinels list as a replica; null for none.</summary>
    public HostPort? ListenAsReplica { get; init; }

    /// <summary>The name under which clients of Redis Sentinel ask for the master.</summary>
    public string SentinelName { get; init; } = NodeOptions.DefaultSentinelName;

    /// <summary>Database 0 at <see cref="Listen"/>, unless a user has its own. Null, the default, for the sharded key space.</summary>
    public RedisDatabase? Database { get; init; }

    /// <summary>Compiles scripts. A node shares it with its replicas.</summary>
    public ScriptEngine Scripts { get; init; } = new();

    /// <summary>The timeout of an ordinary request.</summary>
    public TimeSpan RequestTimeout { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>If true, the node starts without a port that another process uses, instead of failing.</summary>
    public bool IfFree { get; init; }

    /// <summary>The loops that serve the clients. Null, the default, for the shared ones.</summary>
    public EventLoops? Loops { get; init; }

    /// <summary>The listeners' certificate and trusted CAs; null, the default, for no TLS.</summary>
    public Credentials? Credentials { get; init; }

    /// <summary>The audit log for refused commands; null, the default, if access control is off.</summary>
    public AuditLog? Audit { get; init; }

    /// <summary>False while access control is on and the node has not learned its users yet.</summary>
    public Func<bool> KnowsUsers { get; init; } = static () => true;

    /// <summary>The scope of the exporter that shows the metrics; null, the default, for none.</summary>
    public object? MetricsScope { get; init; }

    /// <summary>
    /// The maximum number of open connections on both ports, if the open file limit allows it. Default 10,000, as in Redis.
    /// </summary>
    public int MaxConnections { get; init; } = 10_000;

    /// <summary>The limit for the memory of all subscriptions, in bytes. Default 128 MiB.</summary>
    public long SubscriptionBytes { get; init; } = 128L << 20;

    /// <summary>The limits for the commands of a client that has authenticated.</summary>
    internal RespLimits CommandLimits => new()
    {
        // A command beyond these limits is dropped, and the connection stays open. The limits are above the largest value, so that a value
        // that is a little too long is still read, and gets the usual error.
        MayDrop = true,
        MaxArgumentBytes = (2 * MaxValueBytes) + (64 << 10),
        MaxCommandBytes = (16 << 20) + (2 * MaxValueBytes),
    };

    /// <summary>The settings that follow from the options of a node.</summary>
    internal static RedisServerOptions Of(NodeOptions node, RequestLimits limits) => new(limits)
    {
        Listen = node.Resp,
        ListenAsCluster = node.RespCluster,
        ListenAsSentinel = node.RespSentinel,
        ListenAsReplica = node.RespReplica,
        SentinelName = node.RespSentinelName,
        Database = node.RespDatabase,
        Scripts = node.Replica.Scripts,
        RequestTimeout = node.RequestTimeout,
        SubscriptionBytes = node.SubscriptionBytes ?? MemoryBudget.OfProcess.SubscriptionBytes,
        IfFree = node.RespIfFree,
        Credentials = node.Credentials,
    };
}
