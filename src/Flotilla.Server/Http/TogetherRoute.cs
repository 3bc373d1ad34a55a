using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Http;

/// <summary><c>GET /kv?keys=a,b</c>: reads several records as one consistent snapshot.</summary>
internal sealed class TogetherRoute(IGateway gateway, RequestLimits limits)
{
    /// <summary>Answers with the records that exist, and with the keys of the missing ones.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        if (ParseQuery(exchange, target.Query, out var keys, out var call) is { } problem)
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        return keys.Exists(static key => key.Length > ReplicaOptions.LongestKeyBytes)
            ? exchange.Fail(Problems.TooLarge, $"A key has more than {ReplicaOptions.LongestKeyBytes} bytes.")
            : Read(exchange, keys, call);
    }

    private async Task Read(HttpExchange exchange, List<ReadOnlyMemory<byte>> keys, CallOptions call)
    {
        // Only a few large reads may run at once. The permit is released as soon as the records are copied into the response, so that a
        // slow client does not keep it while the response is sent.
        Task sent;
        using (var permit = await limits.Memory.BeginPageAsync())
        {
            sent = permit is null
                ? exchange.Fail(Problems.Overloaded, RecordAnswers.TooManyAnswers)
                : Reply(exchange, keys, await gateway.GetManyAsync(keys, call));
        }

        await sent;
    }

    // Parses the query. Returns null, or the error for the client.
    private string? ParseQuery(HttpExchange exchange, ReadOnlySpan<char> text, out List<ReadOnlyMemory<byte>> keys, out CallOptions call)
    {
        const Parameters known = Parameters.Keys | Parameters.Forward | Parameters.Consistency;
        keys = [];
        call = default;
        if (!QueryParameters.TryParse(text, known, strict: true, out var query, out var problem))
        {
            return problem;
        }

        if (CallParameters.TryParse(exchange, query, limits, out call) is { } callProblem)
        {
            return callProblem;
        }

        foreach (var keyRange in query.Keys.Split(','))
        {
            if (keys.Count == ScanRequest.MaxKeys)
            {
                return $"At most {ScanRequest.MaxKeys} keys are read together.";
            }

            if (!PercentEncoding.TryDecode(query.Keys[keyRange], plusIsSpace: true, out var key))
            {
                return "\"keys\" is not percent-encoded as it should be: a % must be followed by two hex digits.";
            }

            if (key.Length == 0)
            {
                return "\"keys\" has an empty key: give keys with commas between them, and a comma inside a key as %2C.";
            }

            keys.Add(key);
        }

        return null;
    }

    private static Task Reply(HttpExchange exchange, List<ReadOnlyMemory<byte>> keys, ScanAnswer answer)
    {
        if (answer.Code != ResultCode.Ok)
        {
            return RecordAnswers.Failed(exchange, answer);
        }

        RecordAnswers.SetGuaranteeHeaders(exchange, Guarantees.Of(answer));
        var json = RecordAnswers.BeginItems(exchange, answer.Records, out var writer);
        writer.WriteStartArray("missing"u8);
        var found = new RecordsByKey(answer.Records);
        foreach (var key in keys.Where(key => !found.TryFind(key, out _)))
        {
            writer.WriteStartObject();
            RecordAnswers.WriteKey(writer, key.Span);
            writer.WriteEndObject();
        }

        writer.WriteEndArray();
        writer.WriteEndObject();
        return RecordAnswers.SendItems(exchange, json);
    }
}
