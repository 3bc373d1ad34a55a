using Flotilla.Contracts.Http;
using Flotilla.Server.Insight;

namespace Flotilla.Server.Http;

/// <summary>Traces the requests of a connection. A trace names the route instead of the URL, because a URL may contain a value.</summary>
internal sealed class HttpTrace(Traffic traffic, HttpExchange exchange) : RequestTrace(traffic)
{
    protected override long Began => exchange.StartedAt;

    protected override string Command => $"{exchange.Method} {exchange.Route.Template}";

    protected override ClientDocument Client =>
        Shown.Client("http", exchange.ClientAddress, exchange.Caller, exchange.Headers.UserAgent, exchange.Headers["X-Forwarded-For"]);

    protected override int Port => exchange.ClientPort;
}
