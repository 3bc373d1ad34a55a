using Flotilla.Contracts.Http;
using Flotilla.Server.Insight;

namespace Flotilla.Server.Http;

/// <summary>Follows the requests of a connection. It names the route, because a target may contain a value.</summary>
internal sealed class HttpTrace(Traffic traffic, HttpExchange exchange) : RequestTrace(traffic)
{
    protected override long Began => exchange.StartedAt;

    protected override string Command => $"{exchange.Method} {Routes.All[(int)exchange.Route].Template}";

    protected override ClientDocument Client =>
        Shown.Client("http", exchange.ClientAddress, exchange.Caller, exchange.Headers.UserAgent, exchange.Headers["X-Forwarded-For"]);

    protected override int Port => exchange.ClientPort;
}
