using System.Buffers;
using System.Runtime.InteropServices;
using Flotilla.Node;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Http;

/// <summary><c>POST /batch</c>: many commands in one request, each with its own result.</summary>
internal sealed class BatchRoute(IGateway gateway, HttpServerOptions options)
{
    /// <summary>Reads and carries out all commands, and answers with a result for each.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        const Parameters known = Parameters.Forward | Parameters.Consistency;
        if (!QueryParameters.TryParse(target.Query, known, strict: true, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        if (CallParameters.TryParse(exchange, query, options, out var call) is { } callProblem)
        {
            return exchange.Fail(Problems.BadRequest, callProblem);
        }

        if (!RecordRoutes.TryReadIdempotencyKey(exchange, prepares: false, ref call, out var idempotencyKey, out problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        if (RecordRoutes.RefusalOfBody(exchange.Headers) is { } reason)
        {
            return exchange.Fail(Problems.BadRequest, reason);
        }

        return exchange.Headers.ContentLength > options.MaxBatchBytes ? RefuseAsTooLong(exchange) : Run(exchange, call, idempotencyKey);
    }

    private async Task Run(HttpExchange exchange, CallOptions call, WriteIdentity? idempotencyKey)
    {
        var batch = new BatchBody(options);
        if (!await TryReadBodyAsync(exchange, batch, idempotencyKey))
        {
            return;
        }

        var atomic = default(Command);
        if (batch.IsAtomic && AtomicRequest.Refusal(batch.Commands, batch.Count, idempotencyKey, out atomic) is { } refusal)
        {
            await RecordAnswers.Failed(exchange, refusal);
            return;
        }

        Answer[] answers = [];
        if (batch.Commands.Count > 0)
        {
            // Like a single write, the batch continues if the client disconnects.
            answers = batch.IsAtomic ? [await gateway.ExecuteAsync(atomic, call)] : await gateway.ExecuteManyAsync(batch.Commands, call);
        }

        if (batch.IsAtomic)
        {
            if (answers[0].Result.Code != ResultCode.Ok)
            {
                await RecordAnswers.Failed(exchange, answers[0]);
                return;
            }

            answers = AtomicRequest.AnswersOf(answers[0]);
        }

        await BatchAnswers.Send(exchange, options.MaxBatchBytes, batch, answers);
    }

    /// <summary>
    /// Reads the body into one buffer, because contiguous memory is parsed much faster than several segments. False if the request has
    /// already been answered.
    /// </summary>
    private async Task<bool> TryReadBodyAsync(HttpExchange exchange, BatchBody batch, WriteIdentity? idempotencyKey)
    {
        var bufferedBytes = 0;

        // The first buffer is small even if Content-Length is large, because no memory is reserved for this request yet.
        var buffer = ArrayPool<byte>.Shared.Rent((int)Math.Clamp(exchange.Headers.ContentLength ?? 0, 4 << 10, 64 << 10));
        try
        {
            var isWhole = false;
            while (!isWhole)
            {
                var read = await exchange.Body.ReadAsync();
                var arrived = read.Buffer;
                var isTooLong = bufferedBytes + arrived.Length > options.MaxBatchBytes;

                // Reserve twice the size: once for the buffer, and once for the copies of keys and values in the parsed commands.
                if (isTooLong || !exchange.Permit.TryHold(2 * (bufferedBytes + arrived.Length)))
                {
                    exchange.Body.AdvanceTo(arrived.End);
                    await (isTooLong ? RefuseAsTooLong(exchange) : exchange.Fail(Problems.Overloaded, RecordAnswers.TooManyBodies));
                    return false;
                }

                if (bufferedBytes + arrived.Length > buffer.Length)
                {
                    var larger = ArrayPool<byte>.Shared.Rent((int)Math.Max(bufferedBytes + arrived.Length, 2L * buffer.Length));
                    buffer.AsSpan(0, bufferedBytes).CopyTo(larger);
                    ArrayPool<byte>.Shared.Return(buffer);
                    buffer = larger;
                }

                arrived.CopyTo(buffer.AsSpan(bufferedBytes));
                bufferedBytes += (int)arrived.Length;
                isWhole = read.IsCompleted;
                exchange.Body.AdvanceTo(arrived.End);
            }

            var kind = batch.TryParse(buffer.AsSpan(0, bufferedBytes), out var detail);
            if (kind is null && !batch.IsAtomic)
            {
                // The commands are independent writes, so each gets an identity of its own, derived from the idempotency key.
                detail = IdempotencyHeader.NameAll(
                    idempotencyKey, CollectionsMarshal.AsSpan(batch.Commands), CollectionsMarshal.AsSpan(batch.Indexes));
                kind = detail is null ? null : Problems.BadRequest;
            }

            if (kind is not null)
            {
                await exchange.Fail(kind, detail);
            }

            return kind is null;
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(buffer);
        }
    }

    private Task RefuseAsTooLong(HttpExchange exchange) => exchange.Fail(
        Problems.TooLarge,
        $"The body of a batch has at most {options.MaxBatchBytes} bytes here. Nothing was written: send several batches.");
}
