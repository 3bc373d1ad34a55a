namespace Flotilla.Server.Http;

/// <summary>
/// Answers the requests to a process that belongs to a cluster. It checks TLS, permission, limits and method according to the request's
/// row in <see cref="Routes"/>, and then calls that row's handler.
/// </summary>
internal sealed class ServedRoutes(RouteServices services) : IAnswers
{
    private const int MaxShownPathChars = 200;

    private readonly Served _served = services.Served;
    private readonly HttpServerOptions _options = services.Options;
    private readonly RouteHandler[] _handlers = [.. Routes.All.Select(route => route.CreateHandler(services))];

    /// <summary>The handler of <see cref="Routes.Unknown"/>.</summary>
    public static Task RefuseUnknownPath(HttpExchange exchange, RequestTarget target)
    {
        var path = target.Path.Length <= MaxShownPathChars
            ? target.Path.ToString()
            : string.Concat(target.Path[..MaxShownPathChars], "…");
        return exchange.Fail(Problems.UnknownRoute, $"There is no route {path}. /openapi/v1.json lists all routes.");
    }

    /// <inheritdoc/>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        var route = exchange.Route;
        if (!route.IsProbe && Authenticate(exchange, ConsoleRoutes.IsAsset(target.Path)) is var (kind, detail))
        {
            return exchange.Fail(kind, detail);
        }

        // An extra connection is one that was accepted beyond the connection limit, so that probes and metrics still work.
        if (!route.IgnoresLimits && exchange.Connection?.IsExtra == true)
        {
            exchange.ResponseHeaders.Connection = "close";
            return exchange.Fail(
                Problems.Overloaded,
                "This process has reached its connection limit. Nothing was written; try again later, or at another node.");
        }

        if ((route.Verbs & exchange.Verb) == Verbs.None)
        {
            return ReferenceEquals(route, Routes.Unknown) ? RefuseUnknownPath(exchange, target) : RefuseMethod(exchange);
        }

        if (!route.IgnoresLimits && !exchange.Permit.IsFree)
        {
            return exchange.Fail(
                Problems.Overloaded, $"{_options.MaxInFlight} requests are under way here. Nothing was written; try again later.");
        }

        exchange.Trace ??= new HttpTrace(_served.Traffic, exchange);
        return _handlers[route.Number](exchange, target);
    }

    /// <summary>
    /// Ends the request's trace, and writes a change of the cluster or its users to the audit log. The authorizer logs its own refusals.
    /// </summary>
    public void End(HttpExchange exchange)
    {
        exchange.Trace?.End();
        if (_served.Authorizer is { } authorizer && exchange.AuditSubject is { } subject)
        {
            authorizer.Note(exchange.Caller, $"{exchange.Method} {exchange.Route.Template} {subject}", exchange.Status);
        }

        if (exchange.WasRefusedAsOverloaded)
        {
            _served.Cluster.Reports.Refuse(); // Counts the refusal in this process's report.
        }
    }

    private static Task RefuseMethod(HttpExchange exchange)
    {
        var route = exchange.Route;
        exchange.ResponseHeaders.Allow = route.Allow;
        return exchange.Fail(Problems.MethodNotAllowed, $"{route.Template} takes {route.Allow}, not {exchange.Method}.");
    }

    /// <summary>Authenticates the request. Returns the error if it lacks TLS or the permission for its route.</summary>
    private (ProblemKind Kind, string? Detail)? Authenticate(HttpExchange exchange, bool isAsset)
    {
        if (!exchange.Security.IsTls && _options.Credentials is { AlsoPlain: false })
        {
            _served.Authorizer?.NoteRefusal("nobody", exchange.ClientAddress, $"{exchange.Method} {exchange.Route.Template}", "no TLS");
            return (Problems.TlsRequired, null);
        }

        if (_served.Authorizer is not { } authorizer)
        {
            return exchange.Route.Permission == RoutePermission.ManageUsers
                ? (Problems.Forbidden, "Users can be changed once the node runs with --auth log or --auth on.")
                : null;
        }

        exchange.Authorizer = authorizer;
        exchange.Caller = authorizer.Identify(
            exchange.Caller, exchange.Security, BearerToken.Of(exchange.Headers.Authorization), exchange.ClientAddress);
        var refusal = isAsset ? null : exchange.CheckPermissions(authorizer);
        return refusal is null ? null : (Problems.Of(refusal.Code), refusal.Detail);
    }
}
