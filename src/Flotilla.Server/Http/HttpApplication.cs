using Flotilla.Node.Access;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Abstractions;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Http;

/// <summary>
/// Receives every request of a listener, and passes it to the current handler (<see cref="Answers"/>). The server calls this class
/// directly, without middleware, routing or context objects.
/// </summary>
internal sealed partial class HttpApplication(
    Intake intake, HttpMetrics metrics, AuditLog? audit, ILogger logger, CancellationToken stopping)
    : IHttpApplication<HttpExchange>
{
    private volatile IAnswers? _answers;

    /// <summary>Answers the requests. Set before the first one, and again when the process has joined a cluster.</summary>
    public IAnswers? Answers
    {
        get => _answers;
        set => _answers = value;
    }

    /// <summary>The rules for requests of web pages: the strictest ones, until the listener knows its addresses.</summary>
    public BrowserRules Browsers { get; set; } = new(isLoopback: true, "localhost", [], static () => []);

    /// <inheritdoc/>
    public HttpExchange CreateContext(IFeatureCollection contextFeatures)
    {
        HttpExchange exchange;
        if (contextFeatures is IHostContextContainer<HttpExchange> connection)
        {
            exchange = connection.HostContext ??= new HttpExchange();
        }
        else
        {
            exchange = new HttpExchange();
        }

        exchange.Begin(contextFeatures, intake.Enter(), Machine.Current.GetTimestamp());
        return exchange;
    }

    /// <inheritdoc/>
    public Task ProcessRequestAsync(HttpExchange context)
    {
        if (context.Connection?.TryBegin() == false)
        {
            // The connection is being closed, so the request must not run.
            // Without the abort, the server would answer 200 if the connection is still open.
            context.Abort();
            return Task.CompletedTask;
        }

        try
        {
            if (stopping.IsCancellationRequested)
            {
                context.ResponseHeaders.Connection = "close";
            }

            var target = RequestTarget.Parse(context.RawTarget);
            context.Route = Routes.Of(target.Path);

            // The console's script and style have no data, so the rules for web pages do not apply to them.
            if (ConsoleRoutes.IsAsset(target.Path) || !TryAnswerBrowser(context, out var answered))
            {
                answered = _answers!.Answer(context, target);
            }

            return answered.IsCompletedSuccessfully ? answered : FinishAsync(context, answered);
        }
        catch (Exception e)
        {
            return HandleFailure(context, e);
        }
    }

    /// <inheritdoc/>
    public void DisposeContext(HttpExchange context, Exception? exception)
    {
        context.Permit.Dispose();
        _answers!.End(context);
        context.Connection?.End();
        metrics.Record(context.Route, context.Status, Machine.Current.GetElapsedTime(context.StartedAt));
    }

    private async Task FinishAsync(HttpExchange exchange, Task answered)
    {
        try
        {
            await answered;
        }
        catch (Exception e)
        {
            await HandleFailure(exchange, e);
        }
    }

    /// <summary>
    /// Ends a request whose route has thrown. Kestrel would log each exception as an error, but most are the client's doing: it is gone, or
    /// its body is too slow or malformed.
    /// </summary>
    private Task HandleFailure(HttpExchange exchange, Exception failure)
    {
        // A read or a write can fail before ClientIsGone becomes true, so the exception is checked too.
        var isGone = failure is ConnectionResetException or ConnectionAbortedException
            || HttpExchange.IsWriteToClosedConnection(failure)
            || exchange.ClientIsGone;
        int? clientErrorStatus = failure switch
        {
            BadHttpRequestException bad => bad.StatusCode,
            IOException { InnerException: OverflowException } => StatusCodes.Status400BadRequest, // The size of a chunk is over 2 GiB.
            _ => null,
        };
        if (!isGone && clientErrorStatus is null)
        {
            LogBroken(logger, failure, exchange.Route.Template);
        }

        var hasResponseBegun = exchange.Status != 0;
        if (isGone || hasResponseBegun)
        {
            // No error response can be sent. A malformed body is passed on to Kestrel, which would otherwise keep reading from the
            // connection. Kestrel does not log the exception, because the connection is aborted first.
            exchange.Abort();
            return failure is BadHttpRequestException ? Task.FromException(failure) : Task.CompletedTask;
        }

        exchange.ResponseHeaders.Connection = "close";
        return clientErrorStatus is { } status ? exchange.SendNothing(status) : exchange.Fail(Problems.Internal);
    }

    /// <summary>Answers preflight requests, and requests of foreign web pages that are not allowed. False for all other requests.</summary>
    private bool TryAnswerBrowser(HttpExchange exchange, out Task answered)
    {
        answered = Task.CompletedTask;
        var headers = exchange.Headers;
        var site = headers["Sec-Fetch-Site"];
        var isBrowserWritingByGet = exchange.Verb == Verbs.Get && exchange.Route.WritesByGet
            && headers.UserAgent.ToString().StartsWith("Mozilla/", StringComparison.Ordinal);
        var mayBeBrowser = isBrowserWritingByGet || site.Count != 0 || headers.Origin.Count != 0 || headers.Referer.Count != 0;
        if (!mayBeBrowser && Browsers.Takes(headers.Host))
        {
            return false;
        }

        var request = new BrowserRequest(exchange.Method, exchange.Route.Template is RoutePaths.Page, headers.Host)
        {
            Site = site,
            Mode = headers["Sec-Fetch-Mode"],
            Origin = headers.Origin,
            Referer = headers.Referer,
            AsksFor = headers.AccessControlRequestMethod,
            IsBrowserWritingByGet = isBrowserWritingByGet,
        };
        var verdict = Browsers.Judge(request, out var reason);
        var responseHeaders = exchange.ResponseHeaders;
        responseHeaders.Vary = "Origin";
        if (verdict is BrowserVerdict.PassToPage or BrowserVerdict.Preflight)
        {
            responseHeaders.AccessControlAllowOrigin = request.Origin;
            responseHeaders.AccessControlExposeHeaders = "*";
        }

        if (verdict == BrowserVerdict.Preflight)
        {
            responseHeaders.AccessControlAllowMethods = "GET, HEAD, PUT, POST, DELETE";
            responseHeaders.AccessControlAllowHeaders = "*, Authorization"; // In CORS, the wildcard does not cover Authorization.
            responseHeaders.AccessControlMaxAge = "600";
            if (headers.ContainsKey("Access-Control-Request-Private-Network"))
            {
                responseHeaders["Access-Control-Allow-Private-Network"] = "true";
            }

            answered = exchange.SendNothing(204);
        }
        else if (verdict == BrowserVerdict.Refuse)
        {
            var what = $"{exchange.Method} {exchange.Route.Template}";
            audit?.Refuse(exchange.Security.Identity, exchange.ClientAddress, what, reason);
            answered = exchange.Fail(Problems.CrossSite, reason);
        }

        return verdict is BrowserVerdict.Preflight or BrowserVerdict.Refuse;
    }

    [LoggerMessage(
        1012, LogLevel.Error,
        "Internal error in a request to {Route}: the client got 500, or was disconnected. Please report it with this line.")]
    private static partial void LogBroken(ILogger logger, Exception exception, string route);
}
