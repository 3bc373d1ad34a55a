using System.Buffers;
using System.Text;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Server.Metrics;

namespace Flotilla.Server.Http;

/// <summary>Routes for operators and their tools: state, probes, metrics, documents.</summary>
/// <param name="gateway">The cluster as this process knows it.</param>
/// <param name="exporter">The metrics of <c>/metrics</c>.</param>
/// <param name="options">The limits and credentials of this process.</param>
/// <param name="stopping">Cancelled when the process is no longer ready.</param>
internal sealed class OperationRoutes(
    IGateway gateway, PrometheusExporter exporter, HttpServerOptions options, CancellationToken stopping)
{
    private const string Text = "text/plain; charset=utf-8";

    /// <summary>The OpenAPI document.</summary>
    public static byte[] OpenApi { get; } = Asset("openapi.json");

    private readonly NodeRelay _relay = new(gateway, options.Credentials);
    private volatile bool _wasReady;

    /// <summary>Answers a request.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        switch (exchange.Route)
        {
            case Route.OpenApi:
                return exchange.Send(200, "application/json", OpenApi);
            case Route.Status:
                return Fresh(exchange).Send(200, ClusterDocuments.Status(gateway.Status), DocumentsJson.Default.StatusDocument);
            case Route.Config:
                var config = ClusterDocuments.Config(gateway.Status) with { WritablePrefixes = WritablePrefixesOf(exchange) };
                return Fresh(exchange).Send(200, config, DocumentsJson.Default.ConfigDocument);
            case Route.RaftStatus:
                return Replicas(Fresh(exchange), target);
            case Route.Livez:
                return Alive(exchange, target);
            case Route.Readyz:
                return Ready(Fresh(exchange), Verbose(target));
            default:
                return Scrape(exchange, exporter);
        }
    }

    /// <summary>Answers <c>/livez</c>.</summary>
    public static Task Alive(HttpExchange exchange, RequestTarget target) =>
        Fresh(exchange).Send(200, Text, Verbose(target) ? "[+]ping ok\nlivez check passed\n"u8 : "ok\n"u8);

    /// <summary>Answers <c>/readyz</c> of a process that belongs to no cluster yet.</summary>
    public static Task NotReady(HttpExchange exchange, string reason) => Fresh(exchange).Send(
        503, Text, Encoding.UTF8.GetBytes($"[+]ping ok\n[+]shutdown ok\n[-]membership failed: {reason}\nreadyz check failed\n"));

    /// <summary>Answers <c>/metrics</c>.</summary>
    public static Task Scrape(HttpExchange exchange, PrometheusExporter exporter)
    {
        var buffer = new ArrayBufferWriter<byte>(16 << 10);
        exporter.Write(buffer);
        return Fresh(exchange).Send(200, PrometheusExporter.ContentType, buffer.WrittenSpan);
    }

    private static HttpExchange Fresh(HttpExchange exchange)
    {
        exchange.ResponseHeaders.CacheControl = "no-store";
        return exchange;
    }

    private static bool Verbose(RequestTarget target) =>
        QueryParameters.TryParse(target.Query, Parameters.Verbose, strict: false, out var query, out _)
            && query.Has(Parameters.Verbose)
            && query.Verbose is not ("false" or "0");

    private static string[]? WritablePrefixesOf(HttpExchange exchange) =>
        exchange is { Authorizer.Mode: AuthMode.On, Caller.User: { } user } && !user.May(isWrite: true, [])
            ? [.. user.Permissions
                .Where(static permission => permission.Kind == PermissionKind.Write)
                .Select(static permission => permission.Prefix)]
            : null;

    private RaftStatusDocument RaftStatus() =>
        ClusterDocuments.RaftStatus(gateway.Status) with { MaxKeyBytes = options.MaxKeyBytes, MaxValueBytes = options.MaxValueBytes };

    private Task Replicas(HttpExchange exchange, RequestTarget target) =>
        !QueryParameters.TryParse(target.Query, Parameters.Node, strict: false, out var query, out var problem)
            ? exchange.Fail(Problems.BadRequest, problem)
            : _relay.Passes(exchange, query.Node, "/raft/status", out var answered) ? answered
            : exchange.Send(200, RaftStatus(), DocumentsJson.Default.RaftStatusDocument);

    private Task Ready(HttpExchange exchange, bool verbose)
    {
        // Without `verbose`, list the checks only if one has failed or this process has a problem, not for others of the cluster.
        var status = gateway.Status;
        var problems = verbose ? ClusterDocuments.Problems(status) : status.Problems ?? [];
        var ready = Readiness.Check(
            status, problems, stopping.IsCancellationRequested, _wasReady, out var report);
        _wasReady |= ready;
        var isPlain = ready && !verbose && !report.Contains("[!]", StringComparison.Ordinal);
        return exchange.Send(ready ? 200 : 503, Text, isPlain ? "ok\n"u8 : Encoding.UTF8.GetBytes(report));
    }

    private static byte[] Asset(string name)
    {
        using var stream = typeof(OperationRoutes).Assembly.GetManifestResourceStream("Http/" + name)!;
        var bytes = new byte[stream.Length];
        stream.ReadExactly(bytes);
        return bytes;
    }
}
