using System.Globalization;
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
        if (!QueryParameters.TryParse(target.Query, known, strict: true, out var query, out var problem)
            || (problem = TryRequest(exchange, query, out var request, out var call)) is not null)
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        return RecordRules.ScanRefusal(request, out var kind) is { } wrong ? exchange.Fail(kind, wrong) : Read(exchange, request, call);
    }

    private string? TryRequest(HttpExchange exchange, in QueryParameters query, out ScanRequest request, out CallOptions call)
    {
        request = default;
        if (CallParameters.TryParse(exchange, query, limits, out call) is { } wrong)
        {
            return wrong;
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

        if (!PercentEncoding.TryDecode(query.Prefix, plusIsSpace: true, out var given))
        {
            return "\"prefix\" is not percent-encoded as it should be: a % must be followed by two hex digits.";
        }

        ReadOnlyMemory<byte> prefix = given, from = default;
        if (query.Has(Parameters.Cursor) && !query.Cursor.IsEmpty)
        {
            if (!ListCursor.TryDecode(query.Cursor, out prefix, out from))
            {
                return "\"cursor\" must come from an earlier page of a listing.";
            }

            if (query.Has(Parameters.Prefix) && !prefix.Span.SequenceEqual(given))
            {
                return "\"cursor\" belongs to a listing of another prefix.";
            }
        }

        request = new ScanRequest(from, prefix, limit, limits.MaxPageBytes);
        return null;
    }

    private async Task Read(HttpExchange exchange, ScanRequest request, CallOptions call)
    {
        Task sent;
        using (var page = await limits.Memory.BeginPageAsync())
        {
            sent = page is null
                ? exchange.Fail(Problems.Overloaded, RecordAnswers.TooManyAnswers)
                : Reply(exchange, request, await gateway.ScanAsync(request, call));
        }

        // Other pages can be read now, so a slow client delays only itself.
        await sent;
    }

    private static Task Reply(HttpExchange exchange, in ScanRequest request, ScanAnswer answer)
    {
        if (answer.Code != ResultCode.Ok)
        {
            return RecordAnswers.Failed(exchange, answer);
        }

        RecordAnswers.Name(exchange, Guarantees.Of(answer));
        var json = RecordAnswers.BeginItems(exchange, answer.Records, out var writer);

        // No key is empty, and a next key beyond the prefix means that this was the last page.
        if (answer.Next is { IsEmpty: false } next && next.Span.StartsWith(request.Prefix.Span))
        {
            writer.WriteString("cursor"u8, ListCursor.Encode(request.Prefix.Length, next.Span));
        }

        writer.WriteEndObject();
        return RecordAnswers.SendItems(exchange, json);
    }
}
