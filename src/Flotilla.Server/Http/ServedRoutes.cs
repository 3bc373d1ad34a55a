using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Server.Console;
using Flotilla.Server.Http.Compatibility;
using Flotilla.Server.Metrics;
using Flotilla.Server.Queues;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Http;

/// <summary>Answers the requests to a process that belongs to a cluster. It selects the route by the raw target.</summary>
internal sealed class ServedRoutes(
    Served served, HttpServerOptions options, PrometheusExporter exporter, ILogger logger, CancellationToken stopping)
    : IAnswers
{
    private readonly RecordRoutes _records = new(served.Gateway, options);
    private readonly ShortRoutes _short = new(new RecordRoutes(served.Gateway, options));
    private readonly ListRoute _list = new(served.Gateway, options);
    private readonly TogetherRoute _together = new(served.Gateway, options);
    private readonly BatchRoute _batch = new(served.Gateway, options);
    private readonly ElementsRoute _elements = new(served.Gateway, options);
    private readonly QueueRoutes _queues = new(served.Gateway, options);
    private readonly InsightRoutes _insight = new(served, options);
    private readonly OkToStopRoute _okToStop = new(served.Gateway, options.Credentials);
    private readonly RedisRoute _redis = new(served.Gateway, options);
    private readonly BackupRoute _backup = new(served.Gateway, served.Backups, options.Credentials, logger);

    private readonly ChangeRoutes _changes = new(
        served.Changes,
        served is { Changes: { } changes, Users: { } users } ? new NodeRemoval(changes, users, served.Gateway) : null,
        options.Single);

    private readonly WatchRoute _watch = new(served.Watches, options, logger, stopping);

    private readonly UserRoutes _users = new(served.Users, served.Gateway);

    private readonly ConsoleRoutes _console = new(served, options, logger, stopping);

    private readonly OperationRoutes _operations = new(served.Gateway, exporter, options, stopping);

    /// <inheritdoc/>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        var route = exchange.Route;
        var info = Routes.All[(int)route];

        // Load balancers and Kubernetes may probe without TLS, and monitoring must work when the process is overloaded.
        var isProbe = route is Route.Livez or Route.Readyz;
        var isLimited = !isProbe && route != Route.Metrics;
        if (!isProbe && Authenticate(exchange, info, ConsoleRoutes.IsAsset(target.Path)) is var (kind, detail))
        {
            return exchange.Fail(kind, detail);
        }

        if (isLimited && exchange.Connection?.IsExtra == true)
        {
            exchange.ResponseHeaders.Connection = "close";
            return exchange.Fail(
                Problems.Overloaded,
                "This process has reached its connection limit. Nothing was written; try again later, or at another node.");
        }

        if ((info.Verbs & exchange.Verb) == Verbs.None)
        {
            return Unroutable(exchange, info, target);
        }

        if (isLimited && !exchange.Permit.IsFree)
        {
            return exchange.Fail(
                Problems.Overloaded, $"{options.MaxInFlight} requests are under way here. Nothing was written; try again later.");
        }

        exchange.Trace ??= new HttpTrace(served.Traffic, exchange);
        switch (route)
        {
            case Route.Record:
                return _records.Record(exchange, target);
            case Route.Records:
                return exchange.Verb is not (Verbs.Get or Verbs.Head) || Names(target.Query, "keyBase64=")
                    ? _records.RecordByBase64(exchange, target)
                    : Names(target.Query, "keys=") ? _together.Answer(exchange, target) : _list.List(exchange, target);
            case Route.QueryGet or Route.QueryPut or Route.QueryDelete:
                return _short.ByQuery(exchange, target);
            case Route.PathGet or Route.PathPut:
                return _short.ByPath(exchange, target);
            case Route.Batch:
                return _batch.Answer(exchange, target);
            case Route.Elements:
                return _elements.Answer(exchange, target);
            case Route.Queues or Route.QueueJobs or Route.QueueRetry or Route.QueuePurge or Route.QueueTime or Route.QueuePrefixes:
                return _queues.Answer(exchange, target);
            case Route.Traffic or Route.Sizes:
                return _insight.Answer(exchange, target);
            case Route.OkToStop:
                return _okToStop.Answer(exchange, target);
            case Route.Quotas:
                return _insight.ListQuotasAsync(exchange);
            case Route.Redis:
                return _redis.Answer(exchange, target);
            case Route.Backup when BackupRoute.Takes(exchange, target):
                return _backup.Stream(exchange, target);
            case Route.Backup when exchange.Verb == Verbs.Put && served.Users is { } keeper:
                return LastBackupRoute.AnswerAsync(exchange, target.Query.ToString(), keeper);
            case Route.Backup when exchange.Verb != Verbs.Put && served.BackupSnapshots is { } snapshots:
                return BackupSnapshotRoute.Answer(exchange, target, snapshots);
            case Route.Watch when served.Watches is not null:
                return _watch.Stream(exchange, target);
            case Route.RaftJoin or Route.RaftLeave or Route.AddVoter or Route.RaftTransfer or Route.RaftSnapshot or Route.RaftRecover
                or Route.FinishUpgrade or Route.AddShard or Route.RemoveShard or Route.ConfigMode or Route.ConfigRing
                or Route.RenewVersions or Route.PausePlacement or Route.ResumePlacement or Route.ConfigQuota
                or Route.Maintenance or Route.PlanLeave:
                return _changes.Answer(exchange, target);
            case Route.Users or Route.User or Route.UserToken when served.Users is not null:
                return _users.Answer(exchange, target);
            case Route.Page or Route.Console or Route.Report or Route.ScaleNote:
                return _console.Answer(exchange, target);
            case Route.Watch or Route.Backup:
                return exchange.Fail(
                    Problems.NotImplemented, $"{exchange.Method} {info.Template} is not in this build yet. Nothing was changed.");
            default:
                return _operations.Answer(exchange, target);
        }
    }

    /// <summary>Authenticates the request. Returns the error if it lacks TLS or the permission for its route.</summary>
    private (ProblemKind Kind, string? Detail)? Authenticate(HttpExchange exchange, RouteInfo info, bool isAsset)
    {
        if (!exchange.Security.IsTls && options.Credentials is { AlsoPlain: false })
        {
            served.Authorizer?.NoteRefusal("nobody", exchange.ClientAddress, $"{exchange.Method} {info.Template}", "no TLS");
            return (Problems.TlsRequired, null);
        }

        if (served.Authorizer is not { } authorizer)
        {
            // Otherwise anyone who reaches the port could create a token that becomes valid when access control is turned on.
            return info is { Access: RouteAccess.Admin, Route: not Route.ConfigQuota }
                ? (Problems.Forbidden, "Users can be changed once the node runs with --auth log or --auth on.")
                : null;
        }

        exchange.Authorizer = authorizer;
        exchange.Caller = authorizer.Identify(
            exchange.Caller, exchange.Security, BearerToken.Of(exchange.Headers.Authorization), exchange.ClientAddress);
        var refusal = isAsset ? null : exchange.CheckPermissions(authorizer);
        return refusal is null ? null : (Problems.Of(refusal.Code), refusal.Detail);
    }

    /// <summary>Writes changes of the cluster and its users to the audit log. The authorizer logs its own refusals.</summary>
    public void End(HttpExchange exchange)
    {
        exchange.Trace?.End();
        if (served.Authorizer is { } authorizer && exchange.Act is { } act)
        {
            var info = Routes.All[(int)exchange.Route];
            authorizer.Note(exchange.Caller, $"{exchange.Method} {info.Template} {act}", exchange.Status);
        }

        if (exchange.IsTooMuch)
        {
            served.Reports?.Refuse();
        }
    }

    /// <summary>True if the query has a parameter. A value can't contain an ampersand.</summary>
    private static bool Names(ReadOnlySpan<char> query, ReadOnlySpan<char> parameter)
    {
        for (var rest = query; ;)
        {
            if (rest.StartsWith(parameter, StringComparison.Ordinal))
            {
                return true;
            }

            var next = rest.IndexOf('&');
            if (next < 0)
            {
                return false;
            }

            rest = rest[(next + 1)..];
        }
    }

    private static Task Unroutable(HttpExchange exchange, RouteInfo info, RequestTarget target)
    {
        if (info.Route == Route.Unknown)
        {
            var path = target.Path.Length <= 200 ? target.Path.ToString() : string.Concat(target.Path[..200], "…");
            return exchange.Fail(Problems.UnknownRoute, $"There is no route {path}. /openapi/v1.json lists all routes.");
        }

        exchange.ResponseHeaders.Allow = info.Allow;
        return exchange.Fail(Problems.MethodNotAllowed, $"{info.Template} takes {info.Allow}, not {exchange.Method}.");
    }
}
