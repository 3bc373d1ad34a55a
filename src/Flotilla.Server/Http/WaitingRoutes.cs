using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Server.Metrics;

namespace Flotilla.Server.Http;

/// <summary>
/// Answers for a node that belongs to no cluster yet, or still reads its data: probes and metrics, and 503 <c>not_joined</c> to everything
/// else.
/// </summary>
/// <param name="reason">Returns why the node does not serve yet, and what to do; null if it will in a moment.</param>
/// <param name="node">Returns what another node needs to know to add this one; null if it has a cluster.</param>
/// <param name="exporter">The metrics; null if they need a permission, which nobody has here yet.</param>
/// <param name="credentials">The process's certificate and trusted CAs; null for no TLS.</param>
internal sealed class WaitingRoutes(
    Func<string?> reason, Func<WaitingDocument?> node, PrometheusExporter? exporter, Credentials? credentials)
    : IAnswers
{
    private readonly TaskCompletionSource<IAnswers> _successor = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <inheritdoc cref="HttpServerOptions.PendingBootstrap"/>
    public required Func<PendingBootstrap?> PendingBootstrap { get; init; }

    /// <inheritdoc cref="HttpServerOptions.NodeId"/>
    public string? NodeId { get; init; }

    /// <summary>Called when the node starts serving. The requests that have been waiting are answered by <paramref name="next"/>.</summary>
    public void HandOverTo(IAnswers next) => _successor.TrySetResult(next);

    /// <inheritdoc/>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        var path = exchange.Route.Template;
        if (path is RoutePaths.Livez)
        {
            return StatusRoutes.Alive(exchange, target);
        }

        if (path is RoutePaths.Metrics && exporter is not null)
        {
            var lacksRequiredTls = !exchange.Security.IsTls && credentials is { AlsoPlain: false };
            return lacksRequiredTls ? exchange.Fail(Problems.TlsRequired) : StatusRoutes.Scrape(exchange, exporter);
        }

        if (path is not RoutePaths.Readyz && PendingBootstrap() is { } pending)
        {
            return pending.Answer(exchange);
        }

        if (reason() is not { } why)
        {
            return AnswerLaterAsync(exchange); // The node is about to serve, so the request waits instead of failing.
        }

        return path is RoutePaths.Readyz ? StatusRoutes.NotReady(exchange, why) : exchange.Fail(Problems.NotJoined, NotJoined(why));
    }

    /// <inheritdoc/>
    public void End(HttpExchange exchange)
    {
        if (_successor.Task.IsCompletedSuccessfully)
        {
            _successor.Task.Result.End(exchange);
        }
    }

    private Problem NotJoined(string why)
    {
        var problem = Problems.Document(Problems.NotJoined, why + " Nothing was read or written.");
        return node() is { } waiting ? problem with { Node = waiting } : problem with { StartingNode = NodeId };
    }

    private async Task AnswerLaterAsync(HttpExchange exchange)
    {
        var next = await _successor.Task.Until(exchange.Gone);
        await next.Answer(exchange, RequestTarget.Parse(exchange.RawTarget));
    }
}
