using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Http;

/// <summary>Routes that read or write one record: <c>/kv/{key}</c> and <c>/kv?keyBase64=</c>.</summary>
internal sealed partial class RecordRoutes(IGateway gateway, HttpServerOptions options)
{
    private const int MemoryTimeoutMs = 5000;
    private const int MemoryPauseMs = 20;

    private const string Bytes = "application/octet-stream";

    /// <summary>
    /// The content type of <c>restore</c> for idempotency keys. The body has no record, but the known writes to a slot
    /// (docs/operate/backup.md).
    /// </summary>
    private const string IdempotencyKeys = "application/vnd.flotilla.idempotency-keys";

    /// <summary><c>/kv/{key}</c>: the key is the rest of the path.</summary>
    public Task Record(HttpExchange exchange, RequestTarget target)
    {
        if (!QueryParameters.TryParse(target.Query, AllowedParameters(exchange.Verb), strict: true, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        return PercentEncoding.TryDecode(target.Path["/kv/".Length..], plusIsSpace: false, out var key)
            ? WithKey(exchange, key, query)
            : exchange.Fail(Problems.BadRequest, BadEncoding);
    }

    /// <summary><c>/kv?keyBase64=</c>: any key, even one that a path can't contain.</summary>
    public Task RecordByBase64(HttpExchange exchange, RequestTarget target)
    {
        if (!QueryParameters.TryParse(
            target.Query, AllowedParameters(exchange.Verb) | Parameters.KeyBase64, strict: true, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        if (!query.Has(Parameters.KeyBase64))
        {
            return exchange.Fail(Problems.BadRequest, "The key is missing: it is the rest of the path, /kv/{key}, or /kv?keyBase64=….");
        }

        return PercentEncoding.TryDecodeBase64(query.KeyBase64, out var key)
            ? WithKey(exchange, key, query)
            : exchange.Fail(Problems.BadRequest, "\"keyBase64\" is not base64.");
    }

    /// <summary>The error for a key or value that can't be decoded.</summary>
    public const string BadEncoding = "The request target is not percent-encoded as it should be: "
        + "a % must be followed by two hex digits. A literal % is written %25.";

    private static Parameters AllowedParameters(Verbs verb) => verb switch
    {
        Verbs.Get or Verbs.Head => Parameters.Forward | Parameters.Consistency,
        Verbs.Put => Parameters.Forward | Parameters.TtlSeconds | Parameters.KeepExpiry | Parameters.Prepare,
        _ => Parameters.Forward | Parameters.Prepare,
    };

    private Task WithKey(HttpExchange exchange, byte[] key, in QueryParameters query) => WithKey(exchange, key, query, exchange.Verb);

    /// <summary>Answers a request for one record.</summary>
    /// <param name="exchange">The request.</param>
    /// <param name="key">The key.</param>
    /// <param name="query">The other parameters.</param>
    /// <param name="verb">What to do, which the compatibility routes say in their path.</param>
    /// <param name="value">The value to put, if the target has it; null if the body has it.</param>
    public Task WithKey(HttpExchange exchange, byte[] key, in QueryParameters query, Verbs verb, byte[]? value = null)
    {
        // Only a request that may create a record is held to the configured key limit. Existing records may have longer keys.
        var kindForKeyLimit = verb is Verbs.Put or Verbs.Post ? CommandKind.Put : CommandKind.Get;
        if (RecordRules.KeyRefusal(key.Length, kindForKeyLimit, options.MaxKeyBytes, out var kind) is { } problem)
        {
            return exchange.Fail(kind, problem);
        }

        if (CallParameters.TryParse(exchange, query, options, out var call) is { } callProblem)
        {
            return exchange.Fail(Problems.BadRequest, callProblem);
        }

        if (verb is Verbs.Get or Verbs.Head)
        {
            return Get(exchange, key, call);
        }

        if (query.Has(Parameters.Prepare) && query.Prepare is not "true")
        {
            return exchange.Fail(Problems.BadRequest, "\"prepare\" must be true, or be left out.");
        }

        var keepsExpiry = query.KeepExpiry is "true";
        if (query.Has(Parameters.KeepExpiry) && !keepsExpiry && query.KeepExpiry is not "false")
        {
            return exchange.Fail(Problems.BadRequest, JsonBody.BadKeepExpiry);
        }

        if (!TryReadCondition(exchange, verb, out var condition, out var detail)
            || !TryReadIdempotencyKey(exchange, query.Has(Parameters.Prepare), ref call, out var identity, out detail))
        {
            return exchange.Fail(Problems.BadRequest, detail);
        }

        // A condition that must read the record first can't have an idempotency key: a retry would read the version that the first attempt
        // wrote, and so become a different command under the same key.
        if (identity is not null && condition.Kind == ConditionKind.NeedsRead)
        {
            return exchange.Fail(
                Problems.BadRequest, "With an Idempotency-Key the condition is If-Match with one version, or If-None-Match: *.");
        }

        if (verb == Verbs.Delete)
        {
            return Execute(exchange, condition.On(Command.Delete(key)) with { WriteIdentity = identity }, condition, call);
        }

        var ttlMs = 0L;
        if (query.Has(Parameters.TtlSeconds) && !JsonBody.TryTtl(query.TtlSeconds, out ttlMs))
        {
            return exchange.Fail(Problems.BadRequest, RecordRules.BadTtl());
        }

        if (value is not null)
        {
            return RecordRules.ValueRefusal(value.Length, options.MaxValueBytes) is { } tooLong
                ? exchange.Fail(Problems.TooLarge, tooLong)
                : Execute(exchange, condition.On(Command.Put(key, value, ttlMs)) with { WriteIdentity = identity }, condition, call);
        }

        var body = BodyKindOf(exchange, verb);
        var hasExpiryOption = keepsExpiry || query.Has(Parameters.TtlSeconds);
        var hasRecordOptions = condition.Kind != ConditionKind.None || identity is not null || hasExpiryOption;
        if (body == BodyKind.IdempotencyKeys && hasRecordOptions)
        {
            return exchange.Fail(
                Problems.BadRequest, "A put of idempotency keys can't have a condition, a time to live or an Idempotency-Key.");
        }

        return ReadBody(exchange, new PendingWrite(key, condition, identity, ttlMs, keepsExpiry, call, body));
    }

    private static BodyKind BodyKindOf(HttpExchange exchange, Verbs verb) => verb switch
    {
        Verbs.Post => BodyKind.Increment,
        Verbs.Patch => BodyKind.Expiry,
        _ when IsOfType(exchange, Bytes) => BodyKind.Bytes,
        _ when IsOfType(exchange, IdempotencyKeys) => BodyKind.IdempotencyKeys,
        _ => BodyKind.Json,
    };

    private static bool TryReadCondition(HttpExchange exchange, Verbs verb, out Condition condition, out string? detail)
    {
        if (!Condition.TryParse(exchange.Headers, out condition, out detail))
        {
            return false;
        }

        if (verb is Verbs.Post or Verbs.Patch && condition.Kind != ConditionKind.None)
        {
            detail = $"{(verb == Verbs.Post ? "An increment" : "A PATCH")} can't have a condition. Leave out If-Match and If-None-Match.";
        }

        if (verb == Verbs.Delete && condition.Kind == ConditionKind.Absent)
        {
            // There is no command for "delete if absent", so the record is read first.
            condition = condition with { Kind = ConditionKind.NeedsRead };
        }

        return detail is null;
    }

    /// <summary>Reads the headers for safe retries. False, with an error for the client, if they are invalid.</summary>
    public static bool TryReadIdempotencyKey(
        HttpExchange exchange, bool prepares, ref CallOptions call, out WriteIdentity? identity, out string? detail)
    {
        detail = IdempotencyHeader.TryParse(
            Header(exchange, IdempotencyHeader.Name), Header(exchange, IdempotencyHeader.RetryName), prepares, out identity,
            out var isRetry);
        call = call with { IsRetry = isRetry };
        return detail is null;
    }

    private static string? Header(HttpExchange exchange, string name) =>
        exchange.Headers.TryGetValue(name, out var values) ? values.ToString() : null;

    private static bool IsOfType(HttpExchange exchange, string wanted)
    {
        var type = exchange.Headers.ContentType;
        return type.Count == 1 && type[0].AsSpan().StartsWith(wanted, StringComparison.OrdinalIgnoreCase);
    }

    private async Task Get(HttpExchange exchange, byte[] key, CallOptions call)
    {
        var answer = await gateway.GetAsync(key, call);
        var neededBytes = LongRecord.HeldBytes + answer.Result.Value.Length;
        var holdsLargeCopy = answer is { HoldsValue: true, Result.Value.Length: > RequestMemory.Small };
        if (holdsLargeCopy && !exchange.Permit.TryHold(neededBytes))
        {
            // Drop the value while waiting for memory, and read it again afterwards.
            answer = default;
            for (var waitedMs = 0; waitedMs < MemoryTimeoutMs && !exchange.ClientIsGone; waitedMs += MemoryPauseMs)
            {
                if (exchange.Permit.TryHold(neededBytes))
                {
                    break;
                }

                await Machine.Current.Delay(MemoryPauseMs);
            }

            answer = await gateway.GetAsync(key, call);
        }

        await RecordAnswers.SendRead(exchange, key, answer);
    }

    private Task Execute(HttpExchange exchange, in Command command, in Condition condition, CallOptions call)
    {
        var pending = condition.Kind == ConditionKind.NeedsRead
            ? ConditionalWrite.ExecuteAsync(gateway, command, condition.Holds, call)
            : gateway.ExecuteAsync(command, call);

        // The response does not need the value, so the copy of the command that waits for the result drops it.
        return pending.IsCompletedSuccessfully
            ? Answer(exchange, command, pending.Result)
            : AnswerWhenDoneAsync(exchange, command with { Value = default }, pending);
    }

    // Do not pass the connection's cancellation token: a write that was proposed continues when the client disconnects.
    private static async Task AnswerWhenDoneAsync(HttpExchange exchange, Command command, ValueTask<Answer> pending) =>
        await Answer(exchange, command, await pending);

    private static Task Answer(HttpExchange exchange, in Command command, in Answer answer) =>
        command.WriteIdentity is WriteIdentity.NameWanted
            ? RecordAnswers.SendIdempotencyKey(exchange, command.Key, answer)
            : RecordAnswers.SendWritten(exchange, command.Kind, command.Key, answer);
}
