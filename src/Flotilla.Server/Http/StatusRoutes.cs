using System.Buffers;
using System.Text;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Server.Metrics;
using Flotilla.Server.Status;
using Flotilla.Topology;

namespace Flotilla.Server.Http;

/// <summary>The routes that show the state of the cluster and of this process: status, probes and metrics.</summary>
internal sealed class StatusRoutes(RouteServices services)
{
    private const string Text = "text/plain; charset=utf-8";

    /// <summary>The OpenAPI document.</summary>
    public static byte[] OpenApi { get; } = Asset("openapi.json");

    private volatile bool _wasReady;

    private NodeRelay Relay => field ??= new(services.Gateway, services.Options.Credentials);

    private ClusterStatus Cluster => services.Gateway.Status;

    /// <summary>Answers <c>/status</c>.</summary>
    public Task Status(HttpExchange exchange, RequestTarget _) =>
        Uncached(exchange).Send(200, ClusterDocuments.Status(Cluster), DocumentsJson.Default.StatusDocument);

    /// <summary>Answers <c>/config</c>.</summary>
    public Task Config(HttpExchange exchange, RequestTarget _)
    {
        var config = ClusterDocuments.Config(Cluster) with { WritablePrefixes = WritablePrefixesOf(exchange) };
        return Uncached(exchange).Send(200, config, DocumentsJson.Default.ConfigDocument);
    }

    /// <summary>Answers <c>/raft/status</c> for this node, or relays the request to the node that it names.</summary>
    public Task Replicas(HttpExchange exchange, RequestTarget target)
    {
        Uncached(exchange);
        if (!QueryParameters.TryParse(target.Query, Parameters.Node, strict: false, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        if (Relay.TryRelay(exchange, query.Node, RoutePaths.RaftStatus, out var relayed))
        {
            return relayed;
        }

        var limits = services.Options;
        var replicas = ClusterDocuments.RaftStatus(Cluster) with { MaxKeyBytes = limits.MaxKeyBytes, MaxValueBytes = limits.MaxValueBytes };
        replicas = replicas with { Shards = [.. replicas.Shards.Select(WithKeyspace)] };
        return exchange.Send(200, replicas, DocumentsJson.Default.RaftStatusDocument);
    }

    /// <summary>Answers <c>/readyz</c>.</summary>
    public Task Ready(HttpExchange exchange, RequestTarget target)
    {
        // Without `verbose`, the checks are listed only if one has failed or this process has a problem of its own. Problems elsewhere in
        // the cluster are listed only with `verbose`.
        var verbose = IsVerbose(target);
        var status = Cluster;
        var problems = verbose ? ClusterDocuments.Problems(status) : status.Problems ?? [];
        var ready = Readiness.Check(status, problems, services.Stopping.IsCancellationRequested, _wasReady, out var report);
        _wasReady |= ready;
        var hasWarnings = report.Contains("[!]", StringComparison.Ordinal);
        var omitsReport = ready && !verbose && !hasWarnings;
        return Uncached(exchange).Send(ready ? 200 : 503, Text, omitsReport ? "ok\n"u8 : Encoding.UTF8.GetBytes(report));
    }

    /// <summary>Answers <c>/openapi/v1.json</c>.</summary>
    public static Task SendOpenApi(HttpExchange exchange, RequestTarget _) => exchange.Send(200, "application/json", OpenApi);

    /// <summary>Answers <c>/livez</c>.</summary>
    public static Task Alive(HttpExchange exchange, RequestTarget target) =>
        Uncached(exchange).Send(200, Text, IsVerbose(target) ? "[+]ping ok\nlivez check passed\n"u8 : "ok\n"u8);

    /// <summary>Answers <c>/readyz</c> of a process that belongs to no cluster yet.</summary>
    public static Task NotReady(HttpExchange exchange, string reason) => Uncached(exchange).Send(
        503, Text, Encoding.UTF8.GetBytes($"[+]ping ok\n[+]shutdown ok\n[-]membership failed: {reason}\nreadyz check failed\n"));

    /// <summary>Answers <c>/metrics</c>.</summary>
    public static Task Scrape(HttpExchange exchange, PrometheusExporter exporter)
    {
        var buffer = new ArrayBufferWriter<byte>(16 << 10);
        exporter.Write(buffer);
        return Uncached(exchange).Send(200, PrometheusExporter.ContentType, buffer.WrittenSpan);
    }

    private ReplicaDocument WithKeyspace(ReplicaDocument replica)
    {
        if (services.Served.Probes?.CountKeys(new ShardId(replica.Shard)) is not var (keys, expiring, databases))
        {
            return replica;
        }

        var others = databases.Select(static database => new KeyspaceDocument(database.Name, database.Count.Keys, database.Count.Expiring));
        return replica with { Keyspace = [new KeyspaceDocument(KeyspaceDocument.Sharded, keys, expiring), .. others] };
    }

    private static HttpExchange Uncached(HttpExchange exchange)
    {
        exchange.ResponseHeaders.CacheControl = "no-store";
        return exchange;
    }

    private static bool IsVerbose(RequestTarget target) =>
        QueryParameters.TryParse(target.Query, Parameters.Verbose, strict: false, out var query, out _)
            && query.Has(Parameters.Verbose)
            && query.Verbose is not ("false" or "0");

    // The prefixes that the caller may write. Null if the caller may write every key, or if permissions are not enforced.
    private static string[]? WritablePrefixesOf(HttpExchange exchange) =>
        exchange is { Authorizer.Mode: AuthMode.On, Caller.User: { } user } && !user.May(isWrite: true, [])
            ? [.. user.Permissions
                .Where(static permission => permission.Kind == PermissionKind.Write)
                .Select(static permission => permission.Prefix)]
            : null;

    private static byte[] Asset(string name)
    {
        using var stream = typeof(StatusRoutes).Assembly.GetManifestResourceStream("Http/" + name)!;
        var bytes = new byte[stream.Length];
        stream.ReadExactly(bytes);
        return bytes;
    }
}
