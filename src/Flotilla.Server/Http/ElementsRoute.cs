using System.Globalization;
using System.Text;
using System.Text.Json;
using System.Text.Unicode;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Redis.Collections;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Http;

/// <summary><c>GET /elements?key=&amp;limit=&amp;cursor=</c>: one page of a list, set, sorted set, hash or stream.</summary>
internal sealed class ElementsRoute(IGateway gateway, RequestLimits limits)
{
    /// <summary>Answers one page.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        const Parameters known = Parameters.Key | Parameters.Limit | Parameters.Cursor | Parameters.Forward;
        if (!QueryParameters.TryParse(target.Query, known, strict: true, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        if (CallParameters.TryParse(exchange, query, limits, out var call) is { } callProblem)
        {
            return exchange.Fail(Problems.BadRequest, callProblem);
        }

        var limit = RecordRules.DefaultPage;
        if (query.Has(Parameters.Limit)
            && !(int.TryParse(query.Limit, CultureInfo.InvariantCulture, out limit) && limit is > 0 and <= ElementPage.MaxCount))
        {
            return exchange.Fail(Problems.BadRequest, $"\"limit\" must be a number from 1 to {ElementPage.MaxCount}.");
        }

        if (!PercentEncoding.TryDecode(query.Key, plusIsSpace: true, out var key))
        {
            return exchange.Fail(Problems.BadRequest, RecordRoutes.BadEncoding);
        }

        return RecordRules.KeyRefusal(key.Length, CommandKind.Get, limits.MaxKeyBytes, out var kind) is { } keyProblem
            ? exchange.Fail(kind, keyProblem)
            : Send(exchange, key, query.Cursor.IsEmpty ? ElementPage.First : query.Cursor.ToString(), limit, call);
    }

    // Converts an element of an ElementPage. Its last part is the value, and a part before that is a hash's field name or a score. A stream
    // entry is its ID followed by pairs of names and values.
    private static ElementDocument DocumentOf(RecordType type, ReadOnlyMemory<byte>[] parts) => type switch
    {
        RecordType.Stream => new()
        {
            Id = TextOf(parts[0]),
            Fields = [.. parts.Skip(1).Chunk(2).Select(static field => DocumentOf(RecordType.Hash, field))],
        },
        RecordType.Hash => ValueOf(parts) with { Name = TextOf(parts[0]), NameBase64 = Base64Of(parts[0]) },
        RecordType.SortedSet => ValueOf(parts) with { Score = TextOf(parts[0]) },
        _ => ValueOf(parts),
    };

    private static ElementDocument ValueOf(ReadOnlyMemory<byte>[] parts) =>
        new() { Value = TextOf(parts[^1]), ValueBase64 = Base64Of(parts[^1]) };

    private static string? TextOf(ReadOnlyMemory<byte> bytes) => Utf8.IsValid(bytes.Span) ? Encoding.UTF8.GetString(bytes.Span) : null;

    private static string? Base64Of(ReadOnlyMemory<byte> bytes) => Utf8.IsValid(bytes.Span) ? null : Convert.ToBase64String(bytes.Span);

    private static Task Reply(HttpExchange exchange, ElementsResponse page)
    {
        var json = JsonScratch.Begin(out var writer);
        JsonSerializer.Serialize(writer, page, DocumentsJson.Default.ElementsResponse);
        exchange.ResponseHeaders.CacheControl = "no-store";
        return RecordAnswers.SendItems(exchange, json);
    }

    private async Task Send(HttpExchange exchange, byte[] key, string cursor, int limit, CallOptions call)
    {
        // Only a few large reads may run at once. The permit is released before the response is sent, so that a slow client does not keep
        // it.
        Task sent;
        using (var permit = await limits.Memory.BeginPageAsync())
        {
            if (permit is null)
            {
                sent = exchange.Fail(Problems.Overloaded, RecordAnswers.TooManyAnswers);
            }
            else
            {
                var (page, failure) = await ReadAsync(key, cursor, limit, call);
                sent = page is null ? RecordAnswers.Failed(exchange, failure) : Reply(exchange, page);
            }
        }

        await sent;
    }

    private async Task<(ElementsResponse? Page, Answer Failure)> ReadAsync(byte[] key, string cursor, int limit, CallOptions call)
    {
        var answer = await gateway.GetAsync(key, call);
        var type = RecordTypes.Of(answer.Result.Value.Span);
        var root = Root.Read(answer.Result.Value);

        // A collection has a root record with its length. A small hash has no root, because it is stored as one value.
        if ((root?.Length ?? HashValue.Read(answer.Result.Value)?.Count) is not { } length)
        {
            return Failed($"The record has the type {RecordTypes.NameOf(type)}, which has no elements.");
        }

        if (!ElementPage.IsCursor(type, cursor))
        {
            return Failed("\"cursor\" must come from an earlier page of this record.");
        }

        var averageElementBytes = (root?.Bytes ?? 0) / Math.Max(1, length);
        var elementsThatFit = limits.MaxPageBytes / Math.Max(1, averageElementBytes);
        var page = await ElementPage.ReadAsync(RequestAsync, type, key, cursor, (int)Math.Clamp(elementsThatFit, 1, limit));
        if (page.Error is { } error)
        {
            return Failed(error.Text);
        }

        return (new(RecordTypes.NameOf(type), length, page.Elements.ConvertAll(parts => DocumentOf(type, parts)), page.Cursor), default);

        // Runs a Redis command. The first failure of the gateway stays in `answer`, and no further command is sent after it.
        async Task<RespReply> RequestAsync(ReadOnlyMemory<byte>[] command)
        {
            if (answer.Result.Code == ResultCode.Ok)
            {
                answer = await RedisRoute.ReadAsync(gateway, command, call);
            }

            return answer.Result.Code == ResultCode.Ok
                ? RespReplyReader.ReadAll(answer.Result.Value.Span)[0]
                : new RespReply(RespReplyKind.Error);
        }

        // If the gateway has failed, or has found no record, the client gets that error instead of the detail.
        (ElementsResponse?, Answer) Failed(string detail) => answer.Result.Code != ResultCode.Ok
            ? (null, answer)
            : (null, answer with { Result = CommandResult.Of(ResultCode.BadRequest), Detail = detail });
    }
}
