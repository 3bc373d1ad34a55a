using System.Globalization;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Http;

/// <summary><c>GET /kv?prefix=&amp;limit=&amp;cursor=</c>: one page of an ordered listing over all shards.</summary>
internal sealed class ListRoute(IGateway gateway, RequestLimits limits)
{
    /// <summary>Answers one page.</summary>
    public Task List(HttpExchange exchange, RequestTarget target)
    {
        const Parameters known = Parameters.Prefix | Parameters.Limit | Parameters.Cursor
            | Parameters.Forward | Parameters.Consistency | Parameters.KeyBase64;
        if (!QueryParameters.TryParse(target.Query, known, strict: true, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        if (ParseRequest(exchange, query, out var request, out var call) is { } requestProblem)
        {
            return exchange.Fail(Problems.BadRequest, requestProblem);
        }

        return RecordRules.ScanRefusal(request, out var kind) is { } refusal ? exchange.Fail(kind, refusal) : Read(exchange, request, call);
    }

    // Returns null, or the error for the client.
    private string? ParseRequest(HttpExchange exchange, in QueryParameters query, out ScanRequest request, out CallOptions call)
    {
        request = default;
        if (CallParameters.TryParse(exchange, query, limits, out call) is { } refusal)
        {
            return refusal;
        }

        if (query.Has(Parameters.KeyBase64))
        {
            return "\"keyBase64\" names one record: it can't be combined with prefix, limit or cursor.";
        }

        var limit = RecordRules.DefaultPage;
        if (query.Has(Parameters.Limit))
        {
            // If parsing fails, the limit is 0, which is refused.
            _ = int.TryParse(query.Limit, NumberStyles.None, CultureInfo.InvariantCulture, out limit);
        }

        if (ListCursor.TryParseRange(query, out var prefix, out var from) is { } problem)
        {
            return problem;
        }

        request = new ScanRequest(from, prefix, limit, limits.MaxPageBytes);
        return null;
    }

    private async Task Read(HttpExchange exchange, ScanRequest request, CallOptions call)
    {
        // Only a few pages may be read at once, so each read needs a permit.
        Task sent;
        using (var permit = await limits.Memory.BeginPageAsync())
        {
            sent = permit is null
                ? exchange.Fail(Problems.Overloaded, RecordAnswers.TooManyAnswers)
                : Reply(exchange, request, await gateway.ScanAsync(request, call));
        }

        // The permit was released before this wait, so that a slow client does not keep other listings from running.
        await sent;
    }

    private static Task Reply(HttpExchange exchange, in ScanRequest request, ScanAnswer answer)
    {
        if (answer.Code != ResultCode.Ok)
        {
            return RecordAnswers.Failed(exchange, answer);
        }

        if (exchange.Headers[ListPurpose.Header] == ListPurpose.Delete)
        {
            exchange.Authorizer?.NoteDeletion(exchange.Caller, "delete prefix", request.Prefix.Span);
        }

        RecordAnswers.SetGuaranteeHeaders(exchange, Guarantees.Of(answer));
        var json = RecordAnswers.BeginItems(exchange, answer.Records, out var writer);

        // This was the last page if the next key is missing or empty, or does not have the prefix.
        if (answer.Next is { IsEmpty: false } next && next.Span.StartsWith(request.Prefix.Span))
        {
            writer.WriteString("cursor"u8, ListCursor.Encode(request.Prefix.Length, next.Span));
        }

        writer.WriteEndObject();
        return RecordAnswers.SendItems(exchange, json);
    }
}
