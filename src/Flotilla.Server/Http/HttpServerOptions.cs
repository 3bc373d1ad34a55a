using System.Reflection;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Topology;

namespace Flotilla.Server.Http;

/// <summary>Settings of the HTTP listener. Immutable.</summary>
public sealed record HttpServerOptions : RequestLimits
{
    /// <summary>Settings with the default limits.</summary>
    public HttpServerOptions()
    {
    }

    /// <summary>Settings with these limits.</summary>
    public HttpServerOptions(RequestLimits limits)
        : base(limits)
    {
    }

    /// <summary>The address. <c>localhost</c> opens 127.0.0.1 and [::1]; port 0 chooses a free port.</summary>
    public required HostPort Listen { get; init; }

    /// <summary>
    /// The flag and value that set <see cref="Listen"/>, for the message about a port in use. Default <c>--http HOST:PORT</c>.
    /// </summary>
    public string ListenFlag { get; init; } = "--http HOST:PORT";

    /// <summary>The listener's certificate and trusted CAs; null, the default, for no TLS.</summary>
    public Credentials? Credentials { get; init; }

    /// <summary>Gets the requests of web pages that are refused; null, the default, for no audit log.</summary>
    public AuditLog? Audit { get; init; }

    /// <summary>The loops that serve the sockets. Null, the default, for the shared ones.</summary>
    public Machines.Sockets.EventLoops? Loops { get; init; }

    /// <summary>
    /// Further host names of this process for web browsers, for example behind a proxy. A port is that of the pages that may send
    /// requests; 0 stands for the default port. Default none: then any name is accepted, unless <see cref="Listen"/> is a
    /// loopback address.
    /// </summary>
    public IReadOnlyList<HostPort> AllowedHosts { get; init; } = [];

    /// <summary>
    /// The shard of a process for one shard, where a bare number names one of the shard's nodes. Null for any other process.
    /// </summary>
    public ShardId? Single { get; init; }

    /// <summary>The most open connections, if this process may open enough files (<see cref="ConnectionLimit"/>). Default 20,000.</summary>
    public int MaxConnections { get; init; } = 20_000;

    /// <summary>The listener's share of the process's open file limit, in quarters. Default 2.</summary>
    public int FileQuarters { get; init; } = 2;

    /// <summary>Connections of the process's other listeners, for <c>/metrics</c>; null for one that is not there.</summary>
    public Func<IEnumerable<ConnectionLimit?>> OtherConnections { get; init; } = static () => [];

    /// <summary>
    /// How long a body may arrive at less than 240 bytes a second before the connection is closed; over 1 s. Default 5 s.
    /// </summary>
    public TimeSpan SlowBodyGrace { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>
    /// How long a stopping listener still accepts requests, and closes each connection after its answer. Default 250 ms. That is
    /// enough, because a client that has been idle for longer checks whether its connection is still open before it sends.
    /// </summary>
    public TimeSpan Farewell { get; init; } = TimeSpan.FromMilliseconds(250);

    /// <summary>How often a watch gets a new cursor, even without changes. Default 5 s.</summary>
    public TimeSpan WatchHeartbeat { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>How the console reaches the lab, the control server of <c>flotilla dev</c>. It has no address elsewhere.</summary>
    public LabLink Lab { get; init; } = new();

    /// <summary>The program's version, for <c>/metrics</c>. Default: the version of this assembly, with the commit.</summary>
    public string Version { get; init; } =
        Assembly.GetEntryAssembly()?.GetCustomAttribute<AssemblyInformationalVersionAttribute>()?.InformationalVersion ?? "unknown";

    /// <summary>Returns the answers of a node whose bootstrap waits for other initial nodes; null if it does not.</summary>
    internal Func<PendingBootstrap?> PendingBootstrap { get; init; } = static () => null;

    /// <summary>The name of this node, for the answers that it gives while it starts; null for a router.</summary>
    internal string? NodeId { get; init; }

    /// <summary>
    /// The maximum size of a JSON body. Each byte of a value may be a six-byte escape, and the other members need space too.
    /// </summary>
    internal long MaxJsonBytes => (6L * MaxValueBytes) + 4096;

    /// <summary>
    /// The longest body of a batch, and the most bytes of values in its answer: 16 MiB, or less if there is little memory for requests.
    /// </summary>
    internal int MaxBatchBytes => (int)Math.Min(16 << 20, Memory.MaxBytes / 4);
}
