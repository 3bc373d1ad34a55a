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
        if (!QueryParameters.TryParse(target.Query, Known(exchange.Verb), strict: true, out var query, out var problem))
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
            target.Query, Known(exchange.Verb) | Parameters.KeyBase64, strict: true, out var query, out var problem))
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

    private static Parameters Known(Verbs verb) => verb switch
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
        var isNew = verb is Verbs.Put or Verbs.Post;
        if (RecordRules.KeyRefusal(key.Length, isNew ? CommandKind.Put : CommandKind.Get, options.MaxKeyBytes, out var kind) is { } problem)
        {
            return exchange.Fail(kind, problem);
        }

        if (CallParameters.TryParse(exchange, query, options, out var call) is { } wrong)
        {
            return exchange.Fail(Problems.BadRequest, wrong);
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

        if (!TryCondition(exchange, verb, out var condition, out var detail)
            || !TryOnce(exchange, query.Has(Parameters.Prepare), ref call, out var once, out detail)
            || IsNamedAndChecked(condition, once is not null, out detail))
        {
            return exchange.Fail(Problems.BadRequest, detail);
        }

        if (verb == Verbs.Delete)
        {
            return Execute(exchange, condition.On(Command.Delete(key)) with { WriteIdentity = once }, condition, call);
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
                : Execute(exchange, condition.On(Command.Put(key, value, ttlMs)) with { WriteIdentity = once }, condition, call);
        }

        var body = verb == Verbs.Post ? BodyKind.Increment
            : verb == Verbs.Patch ? BodyKind.Expiry
            : IsOfType(exchange, Bytes) ? BodyKind.Bytes
            : IsOfType(exchange, IdempotencyKeys) ? BodyKind.IdempotencyKeys
            : BodyKind.Json;
        if (body == BodyKind.IdempotencyKeys
            && (condition.Kind != ConditionKind.None || once is not null || keepsExpiry || query.Has(Parameters.TtlSeconds)))
        {
            return exchange.Fail(
                Problems.BadRequest, "A put of idempotency keys can't have a condition, a time to live or an Idempotency-Key.");
        }

        return ReadBody(exchange, new PendingWrite(key, condition, once, ttlMs, keepsExpiry, call, body));
    }

    private static bool TryCondition(HttpExchange exchange, Verbs verb, out Condition condition, out string? detail)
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
            condition = condition with { Kind = ConditionKind.Checked };
        }

        return detail is null;
    }

    /// <summary>
    /// True if the request combines an idempotency key with a condition that must read the record first. That is refused, because a retry
    /// would read the version that the first attempt wrote, and so become a different command under the same key.
    /// </summary>
    private static bool IsNamedAndChecked(in Condition condition, bool isNamed, out string? detail)
    {
        detail = isNamed && condition.Kind == ConditionKind.Checked
            ? "With an Idempotency-Key the condition is If-Match with one version, or If-None-Match: *."
            : null;
        return detail is not null;
    }

    /// <summary>Reads the headers for safe retries. False, with an error for the client, if they are invalid.</summary>
    public static bool TryOnce(
        HttpExchange exchange, bool prepares, ref CallOptions call, out WriteIdentity? once, out string? detail)
    {
        detail = IdempotencyHeader.TryParse(
            Header(exchange, IdempotencyHeader.Name), Header(exchange, IdempotencyHeader.RetryName), prepares, out once, out var isRetry);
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
        var bytes = LongRecord.HeldBytes + answer.Result.Value.Length;
        if (answer is { HoldsValue: true, Result.Value.Length: > RequestMemory.Small } && !exchange.Permit.TryHold(bytes))
        {
            // Drop the value while waiting for memory, and read it again afterwards.
            answer = default;
            for (var ms = 0; ms < MemoryTimeoutMs && !exchange.ClientIsGone && !exchange.Permit.TryHold(bytes); ms += MemoryPauseMs)
            {
                await Machine.Current.Delay(MemoryPauseMs);
            }

            answer = await gateway.GetAsync(key, call);
        }

        await RecordAnswers.Got(exchange, key, answer);
    }

    private Task Execute(HttpExchange exchange, in Command command, in Condition condition, CallOptions call)
    {
        var pending = condition.Kind == ConditionKind.Checked
            ? ConditionalWrite.ExecuteAsync(gateway, command, condition.Holds, call)
            : gateway.ExecuteAsync(command, call);
        return pending.IsCompletedSuccessfully
            ? Answer(exchange, command, pending.Result)
            : ExecuteSlowly(exchange, command with { Value = default }, pending);
    }

    // Do not pass the connection's cancellation token: a write that was proposed continues when the client disconnects.
    private static async Task ExecuteSlowly(HttpExchange exchange, Command command, ValueTask<Answer> pending) =>
        await Answer(exchange, command, await pending);

    private static Task Answer(HttpExchange exchange, in Command command, in Answer answer) =>
        command.WriteIdentity is WriteIdentity.NameWanted
            ? RecordAnswers.Prepared(exchange, command.Key, answer)
            : RecordAnswers.Done(exchange, command.Kind, command.Key, answer);
}
