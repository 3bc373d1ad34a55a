using Flotilla.Node;
using Flotilla.Server.Metrics;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Http;

/// <summary>Who may use a route when access control is on (docs/operate/security.md).</summary>
internal enum RoutePermission
{
    /// <summary>Everybody: probes, and pages without data.</summary>
    Open,

    /// <summary>Every known user, to see the state of the cluster.</summary>
    User,

    /// <summary>Every known user. The gateway then decides by the keys.</summary>
    Records,

    /// <summary>Users that may write all keys.</summary>
    AllRecords,

    /// <summary>Users with the <c>backup</c> or <c>operate</c> permission.</summary>
    Backup,

    /// <summary>Users with the <c>operate</c> permission.</summary>
    Operate,

    /// <summary>Users with the <c>admin</c> permission.</summary>
    Admin,

    /// <summary>
    /// Like <see cref="Admin"/>, but nobody may use the route while access control is off. Otherwise anyone who reaches the port could
    /// create a token that becomes valid when access control is turned on.
    /// </summary>
    ManageUsers,
}

/// <summary>Answers a request whose route, method and permission have been checked.</summary>
/// <param name="exchange">The request and its response.</param>
/// <param name="target">The raw path and query. Their memory is valid only until the first await.</param>
internal delegate Task RouteHandler(HttpExchange exchange, RequestTarget target);

/// <summary>What the handlers of routes are built from.</summary>
/// <param name="Served">The services of this process.</param>
/// <param name="Options">The limits and credentials of this process.</param>
/// <param name="Exporter">The metrics of this process.</param>
/// <param name="Logger">The log of the HTTP server.</param>
/// <param name="Stopping">Cancelled when the process begins to shut down.</param>
internal sealed record RouteServices(
    Served Served, HttpServerOptions Options, PrometheusExporter Exporter, ILogger Logger, CancellationToken Stopping)
{
    /// <summary>Executes requests for records, with the permissions of their callers.</summary>
    public IGateway Gateway => Served.Gateway;
}

/// <summary>One row of <see cref="Routes"/>.</summary>
/// <param name="Template">The path as the OpenAPI document, metrics and logs show it. A part in braces matches any text.</param>
/// <param name="Verbs">The methods that the route accepts.</param>
/// <param name="Permission">Who may use the route.</param>
/// <param name="CreateHandler">Builds the route's handler, once for each server.</param>
internal sealed record Route(string Template, Verbs Verbs, RoutePermission Permission, Func<RouteServices, RouteHandler> CreateHandler)
{
    /// <summary>The position of the row in <see cref="Routes.All"/>.</summary>
    public int Number { get; init; }

    /// <summary>The route is served without TLS too, because load balancers and Kubernetes may probe that way.</summary>
    public bool IsProbe { get; init; }

    /// <summary>The limits for connections and requests do not apply, because monitoring must work in an overloaded process.</summary>
    public bool IgnoresLimits { get; init; }

    /// <summary>The route streams server-sent events, so a browser may need an error as an event (<see cref="WatchRoute"/>).</summary>
    public bool IsEventStream { get; init; }

    /// <summary>True for a compatibility route that changes data even on GET. Such a route does not accept HEAD.</summary>
    public bool WritesByGet { get; } =
        Verbs.HasFlag(Verbs.Get) && !Verbs.HasFlag(Verbs.Head) && (Verbs & (Verbs.Put | Verbs.Post | Verbs.Delete)) != Verbs.None;

    /// <summary>The <c>Allow</c> header.</summary>
    public string Allow { get; } = string.Join(
        ", ", Enum.GetValues<Verbs>().Where(v => v != Verbs.None && Verbs.HasFlag(v)).Select(v => v.ToString().ToUpperInvariant()));
}

/// <summary>The templates of the routes that are also answered before a node serves, or that have special rules for browsers.</summary>
internal static class RoutePaths
{
    /// <summary>The console's page.</summary>
    public const string Page = "/";

    /// <summary>The liveness probe.</summary>
    public const string Livez = "/livez";

    /// <summary>The readiness probe.</summary>
    public const string Readyz = "/readyz";

    /// <summary>The metrics for Prometheus.</summary>
    public const string Metrics = "/metrics";

    /// <summary>The state of the cluster, and its problems.</summary>
    public const string Status = "/status";

    /// <summary>The nodes and shards.</summary>
    public const string Config = "/config";

    /// <summary>The replicas of one node.</summary>
    public const string RaftStatus = "/raft/status";
}
