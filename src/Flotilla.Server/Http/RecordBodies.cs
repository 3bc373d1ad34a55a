using System.Buffers;
using System.IO.Pipelines;
using Flotilla.Node;
using Flotilla.Shards.Requests;
using Microsoft.AspNetCore.Http;

namespace Flotilla.Server.Http;

/// <summary>How a body contains the value.</summary>
internal enum BodyKind
{
    /// <summary>The body is the value.</summary>
    Bytes = 0,

    /// <summary><c>{"value": …}</c>.</summary>
    Json,

    /// <summary><c>{"increment": N}</c>.</summary>
    Increment,

    /// <summary><c>{"ttlSeconds": N}</c>.</summary>
    Expiry,

    /// <summary>The idempotency keys of one slot, which a restore copies from a backup. The request's key selects the slot.</summary>
    IdempotencyKeys,
}

/// <summary>A write whose body is not read yet.</summary>
internal readonly record struct PendingWrite(
    byte[] Key, Condition Condition, WriteIdentity? WriteIdentity, long TtlMs, bool KeepsExpiry, CallOptions Call, BodyKind Body);

/// <content>
/// Reads bodies. Data stays in the connection's buffer until the body is complete. So a value is copied once, and an incomplete
/// body takes no other memory. Long bodies count towards one limit for all requests.
/// </content>
internal sealed partial class RecordRoutes
{
    /// <summary>The maximum size of a body with idempotency keys. It is large enough for as many keys as a command may have.</summary>
    private const int MaxKeysBytes = 128 << 10;

    /// <summary>
    /// Why a body can't be taken as it is; null if it can. A part of a value must not replace the whole one (RFC 9110, section 14.5).
    /// </summary>
    public static string? RefusalOfBody(IHeaderDictionary headers)
    {
        if (headers.ContentRange.Count != 0)
        {
            return "A value is written whole. Leave out Content-Range, and send all of it. Nothing was written.";
        }

        var coding = headers.ContentEncoding;
        var isEncoded = coding.Count != 0 && !coding.ToString().Equals("identity", StringComparison.OrdinalIgnoreCase);
        return isEncoded ? "Bodies with a Content-Encoding are not supported. Send the body uncompressed." : null;
    }

    private Task ReadBody(HttpExchange exchange, in PendingWrite write)
    {
        var headers = exchange.Headers;
        if (RefusalOfBody(headers) is { } refusal)
        {
            return exchange.Fail(Problems.BadRequest, refusal);
        }

        var length = headers.ContentLength;
        if (length > MaxBodyBytes(write.Body))
        {
            return BodyTooLarge(exchange, write.Body);
        }

        if (!exchange.Permit.TryHold(length ?? 0))
        {
            return exchange.Fail(Problems.Overloaded, RecordAnswers.TooManyBodies);
        }

        // A short body has usually arrived with the headers. It is then handled without the cost of an async method.
        return exchange.Body.TryRead(out var read) && TryAnswer(exchange, write, read, out var answered)
            ? answered
            : WaitForBodyAsync(exchange, write);
    }

    private async Task WaitForBodyAsync(HttpExchange exchange, PendingWrite write)
    {
        Task answered;
        while (!TryAnswer(exchange, write, await exchange.Body.ReadAsync(), out answered))
        {
            // The body is still incomplete, so read again.
        }

        await answered;
    }

    /// <summary>
    /// Handles the part of the body that has arrived. Returns false if more must be read. Otherwise the write has been started or refused,
    /// and <paramref name="answered"/> completes when the response has been sent.
    /// </summary>
    private bool TryAnswer(HttpExchange exchange, in PendingWrite write, in ReadResult read, out Task answered)
    {
        var isTooLarge = read.Buffer.Length > MaxBodyBytes(write.Body);
        if (isTooLarge || !exchange.Permit.TryHold(read.Buffer.Length))
        {
            exchange.Body.AdvanceTo(read.Buffer.End);
            answered = isTooLarge ? BodyTooLarge(exchange, write.Body) : exchange.Fail(Problems.Overloaded, RecordAnswers.TooManyBodies);
            return true;
        }

        if (read.IsCompleted)
        {
            answered = ParseAndExecute(exchange, write, read.Buffer);
            return true;
        }

        exchange.Body.AdvanceTo(read.Buffer.Start, read.Buffer.End);
        answered = Task.CompletedTask;
        return false;
    }

    private Task ParseAndExecute(HttpExchange exchange, in PendingWrite write, in ReadOnlySequence<byte> body)
    {
        ProblemKind? problem = null;
        string? detail = null;
        Command command = default;
        switch (write.Body)
        {
            case BodyKind.Bytes when RecordRules.ValueRefusal(body.Length, options.MaxValueBytes) is { } tooLong:
                (problem, detail) = (Problems.TooLarge, tooLong);
                break;
            case BodyKind.Bytes:
                var value = GC.AllocateUninitializedArray<byte>((int)body.Length);
                body.CopyTo(value);
                command = write.Condition.On(Command.Put(write.Key, value, write.TtlMs) with { KeepsExpiry = write.KeepsExpiry });
                break;
            case BodyKind.IdempotencyKeys:
                command = Command.LearnKeys(write.Key, body.ToArray());
                break;
            case BodyKind.Json:
                problem = JsonBody.TryParse(body, write.Body, options.MaxValueBytes, out var put, out detail);
                if (problem is null && put.TtlMs != 0 && write.TtlMs != 0)
                {
                    problem = Problems.BadRequest;
                    detail = "\"ttlSeconds\" is given both in the body and in the query.";
                }

                var ttlMs = Math.Max(put.TtlMs, write.TtlMs); // In a valid request, at least one of them is 0.
                command = write.Condition.On(Command.Put(write.Key, put.Value, ttlMs));
                command = command with { KeepsExpiry = put.KeepsExpiry || write.KeepsExpiry };
                break;
            default: // BodyKind.Increment or BodyKind.Expiry
                problem = JsonBody.TryParse(body, write.Body, maxValueBytes: 0, out var change, out detail);
                command = write.Body == BodyKind.Expiry
                    ? Command.Expire(write.Key, change.TtlMs)
                    : Command.Increment(write.Key, change.Increment, change.TtlMs);
                break;
        }

        exchange.Body.AdvanceTo(body.End);
        return problem is null
            ? Execute(exchange, command with { WriteIdentity = write.WriteIdentity }, write.Condition, write.Call)
            : exchange.Fail(problem, detail);
    }

    private long MaxBodyBytes(BodyKind body) => body switch
    {
        BodyKind.Bytes => options.MaxValueBytes,
        BodyKind.IdempotencyKeys => MaxKeysBytes,
        BodyKind.Json => options.MaxJsonBytes,
        _ => 4096,
    };

    private Task BodyTooLarge(HttpExchange exchange, BodyKind body) => exchange.Fail(Problems.TooLarge, body switch
    {
        BodyKind.Increment => "The body of an increment is over 4096 bytes. Nothing was written.",
        BodyKind.Expiry => "The body of a PATCH is over 4096 bytes. Nothing was written.",
        BodyKind.IdempotencyKeys => $"The idempotency keys are over {MaxKeysBytes} bytes. Nothing was written.",
        _ => RecordRules.ValueOver(options.MaxValueBytes),
    });
}
