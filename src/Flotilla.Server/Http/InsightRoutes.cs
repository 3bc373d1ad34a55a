using System.Globalization;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Server.Insight;

namespace Flotilla.Server.Http;

/// <summary>The routes that gather their answer from all processes or shards: the traffic, the sizes and the quotas.</summary>
internal sealed class InsightRoutes(Served served, RequestLimits limits)
{
    private const int DefaultRows = 20;
    private const int DefaultTimeoutMs = 600_000;

    /// <summary>The maximum number of concurrent requests per route, because each request takes several megabytes.</summary>
    private const int MaxAtOnce = 4;

    private readonly ClusterInsight _cluster = served.Insight;

    // Operators have a separate limit, so that the user whose traffic they are investigating can't lock them out.
    private readonly Intake _operators = new(limits with { MaxInFlight = MaxAtOnce });
    private readonly Intake _otherUsers = new(limits with { MaxInFlight = MaxAtOnce });

    /// <summary>Answers <c>/quotas</c>.</summary>
    public Task ListQuotas(HttpExchange exchange, RequestTarget _) => ListQuotasAsync(exchange);

    /// <summary>Answers <c>/traffic</c>: slow requests, hot keys and busy clients.</summary>
    public Task ShowTraffic(HttpExchange exchange, RequestTarget target) => Answer(
        exchange,
        target,
        query => _cluster.TrafficAsync(query.Visible, query.Limit, WaitMsOf(query.Call, ClusterInsight.UsualWaitMs)),
        DocumentsJson.Default.TrafficDocument);

    /// <summary>Answers <c>/sizes</c>: the largest prefixes and records.</summary>
    public Task ShowSizes(HttpExchange exchange, RequestTarget target) =>
        Answer(exchange, target, query => SizesAsync(exchange, query), DocumentsJson.Default.SizesDocument);

    private async Task ListQuotasAsync(HttpExchange exchange)
    {
        if (CallParameters.TryParse(exchange, default, limits, out var call) is { } problem)
        {
            await exchange.Fail(Problems.BadRequest, problem);
            return;
        }

        var quotas = await _cluster.QuotasAsync(static _ => true, WaitMsOf(call, ClusterInsight.QuotasMs));
        await Reply(exchange, quotas, DocumentsJson.Default.QuotasDocument);
    }

    /// <summary>Validates <c>prefix</c> and <c>limit</c>, and sends the document that <paramref name="gather"/> returns.</summary>
    private Task Answer<T>(HttpExchange exchange, RequestTarget target, Func<Query, Task<T>> gather, JsonTypeInfo<T> type)
        where T : class
    {
        if (!QueryParameters.TryParse(target.Query, Parameters.Prefix | Parameters.Limit, strict: true, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        if (CallParameters.TryParse(exchange, query, limits, out var call) is { } callProblem)
        {
            return exchange.Fail(Problems.BadRequest, callProblem);
        }

        var limit = DefaultRows;
        if (query.Has(Parameters.Limit)
            && !(int.TryParse(query.Limit, CultureInfo.InvariantCulture, out limit) && limit is > 0 and <= Traffic.MaxRows))
        {
            return exchange.Fail(Problems.BadRequest, $"\"limit\" must be a number from 1 to {Traffic.MaxRows}.");
        }

        if (!PercentEncoding.TryDecode(query.Prefix, plusIsSpace: true, out var prefix))
        {
            return exchange.Fail(Problems.BadRequest, RecordRoutes.BadEncoding);
        }

        if (prefix.Length > Shown.KeyBytes)
        {
            return exchange.Fail(Problems.BadRequest, $"\"prefix\" may have at most {Shown.KeyBytes} bytes here.");
        }

        // A caller who may read nothing under the prefix gets the authorizer's refusal instead of an empty report.
        var visible = VisiblePrefixes.Of(served.Authorizer, exchange.Caller, prefix);
        if (visible.Readable is []
            && served.Authorizer!.Check(exchange.Caller, isWrite: false, prefix, $"GET {target.Path}") is { } refusal)
        {
            return exchange.Fail(Problems.Of(refusal.Code), refusal.Detail);
        }

        return SendAsync(exchange, visible, () => gather(new Query(visible, limit, call)), type);
    }

    private async Task<SizesDocument> SizesAsync(HttpExchange exchange, Query query)
    {
        var timeout = TimeSpan.FromMilliseconds(query.Call.TimeoutMs > 0 ? query.Call.TimeoutMs : DefaultTimeoutMs);
        using var timeLimit = new TimeLimit(timeout, Machine.Current, exchange.Gone);
        return await _cluster.SizesAsync(query.Visible, query.Limit, timeLimit.Token);
    }

    // A quarter of the caller's timeout is left for sending the response.
    private static int WaitMsOf(CallOptions call, int defaultMs) =>
        call.TimeoutMs > 0 ? Math.Max(1, Math.Min(call.TimeoutMs, DefaultTimeoutMs) * 3 / 4) : defaultMs;

    private static Task Reply<T>(HttpExchange exchange, T document, JsonTypeInfo<T> type)
    {
        var json = JsonScratch.Begin(out var writer);
        JsonSerializer.Serialize(writer, document, type);
        exchange.ResponseHeaders.CacheControl = "no-store";
        return RecordAnswers.SendItems(exchange, json);
    }

    private async Task SendAsync<T>(HttpExchange exchange, VisiblePrefixes visible, Func<Task<T>> gather, JsonTypeInfo<T> type)
        where T : class
    {
        T? document;
        var isOperator = visible.User is null;
        var intake = isOperator ? _operators : _otherUsers;
        using (var permit = intake.Enter())
        {
            document = permit.IsFree ? await Machine.Current.Pool.Run(gather) : null;
        }

        if (document is null)
        {
            await exchange.Fail(Problems.Overloaded, $"{MaxAtOnce} such requests are under way here. Try again later.");
            return;
        }

        // Gathering can take minutes, so check that the caller may still see all that the document has.
        var hasLostAccess = exchange.HasLostPermissions()
            || !VisiblePrefixes.Of(served.Authorizer, exchange.Caller, visible.Prefix).Includes(visible);
        await (hasLostAccess
            ? exchange.Fail(Problems.Forbidden, "Your permissions have changed during this request. Send it again.")
            : Reply(exchange, document, type));
    }

    private sealed record Query(VisiblePrefixes Visible, int Limit, CallOptions Call);
}
