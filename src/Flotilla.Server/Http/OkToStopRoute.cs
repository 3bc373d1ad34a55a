using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Node;
using Flotilla.Server.Status;
using Flotilla.Server.Stopping;

namespace Flotilla.Server.Http;

/// <summary>
/// <c>GET /raft/ok-to-stop?node=n1,n2</c>. The status is 200 if the nodes may be stopped now, and 409 if not, so that <c>curl -f</c> is a
/// check. A 503 would count as an error in the alerts while a script waits.
/// </summary>
/// <param name="gateway">The cluster as this process knows it.</param>
/// <param name="credentials">The process's certificate and trusted CAs; null for no TLS.</param>
internal sealed class OkToStopRoute(IGateway gateway, Credentials? credentials)
{
    /// <summary>Answers a request.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        if (!QueryParameters.TryParse(target.Query, Parameters.Node, strict: true, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        var nodes = Uri.UnescapeDataString(query.Node).Split(',', StringSplitOptions.RemoveEmptyEntries);
        if (nodes.Length == 0)
        {
            return exchange.Fail(Problems.BadRequest, "Name the node that would stop: ?node=n1, or several with commas.");
        }

        var config = ClusterDocuments.Config(gateway.Status);
        if (!StopCheck.KnowsAllShards(config))
        {
            return exchange.Fail(Problems.NoQuorum, "This process has not learned yet which shards there are.");
        }

        return StopCheck.Refusal(config, nodes) is { } refusal ? exchange.Fail(Problems.BadRequest, refusal) : CheckAsync(exchange, nodes);
    }

    private async Task CheckAsync(HttpExchange exchange, string[] nodes)
    {
        var result = await LocalStopCheck.RunAsync(gateway, credentials, nodes);
        exchange.ResponseHeaders.CacheControl = "no-store";
        await exchange.Send(result.OkToStop ? 200 : 409, result, DocumentsJson.Default.OkToStopDocument);
    }
}
