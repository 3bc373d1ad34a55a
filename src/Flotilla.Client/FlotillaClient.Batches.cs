using System.Globalization;
using System.Text;
using Flotilla.Contracts;

namespace Flotilla.Client;

/// <content>Many commands in one request.</content>
public sealed partial class FlotillaClient
{
    /// <summary>The number of keys that always fit into one batch, even at the maximum key length.</summary>
    internal const int KeysPerBatch = 160;

    /// <summary>Executes up to 10,000 commands, each with its own result. The batch is not atomic: other clients can see some writes before
    /// others. Commands for the same key run in order, and all others in any order. Each write takes effect at most once.</summary>
    /// <param name="commands">The commands; at most 16 MiB as JSON.</param>
    /// <param name="stale">True to allow stale reads, which the replica that receives the request serves.</param>
    /// <param name="cancel">Cancels the call. Unsent commands get <see cref="CallOutcome.Unavailable"/>, and writes in flight get
    /// <see cref="CallOutcome.Unknown"/>, both with the code <c>interrupted</c>.</param>
    /// <returns>One result for each command, in the same order.</returns>
    public Task<IReadOnlyList<BatchResult>> BatchAsync(
        IReadOnlyList<BatchCommand> commands, bool stale = false, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(commands);
        return new BatchCall(this, _sender, _options, commands, stale, cancel).RunAsync();
    }

    /// <summary>Executes commands atomically: either all take effect, or none does. The keys can be in any shards. The batch takes effect
    /// at most once, even if it is retried. Shards in <c>quorum</c> or <c>async</c> mode reject atomic batches.</summary>
    /// <param name="commands">1 to 1000 puts, deletes, increments and checks, with at most 1 MiB of keys and values.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<AtomicResult> AtomicAsync(IReadOnlyList<BatchCommand> commands, CancellationToken cancel = default) =>
        AtomicAsync(commands, waitsForCapacity: true, cancel);

    internal async ValueTask<AtomicResult> AtomicAsync(
        IReadOnlyList<BatchCommand> commands, bool waitsForCapacity, CancellationToken cancel)
    {
        ArgumentNullException.ThrowIfNull(commands);
        var indexes = Enumerable.Range(0, commands.Count).ToArray();
        using var body = new PooledBuffer();
        BatchJson.Write(body, commands, indexes, indexes, isAtomic: true);
        return await _sender.SendAsync(
            new KvRequest
            {
                Method = "POST",
                Path = "/batch",
                Key = commands.Count > 0 ? commands[0].Key : default,
                Slots = [.. commands.Select(static command => KeySlot.Of(command.Key.Span))],
                Body = body.Written,
                ContentType = KvRequest.Json,
                WaitsForCapacity = waitsForCapacity,
            },
            response =>
            {
                var results = new BatchResult[commands.Count];
                _ = BatchJson.Read(response.Body.Span, indexes, results);
                return new AtomicResult(CallOutcome.Ok, results, null, null);
            },
            static (outcome, error, version) => new AtomicResult(outcome, [], version, error),
            cancel);
    }

    /// <summary>Deletes all records whose keys start with the prefix, one page at a time. The operation is not atomic: a record that is
    /// written concurrently can survive, and after a failure some records may already be deleted. Call the method again to
    /// finish. The audit log records the call.</summary>
    /// <exception cref="ArgumentException">The prefix is empty.</exception>
    public async ValueTask<DeletePrefixResult> DeletePrefixAsync(ReadOnlyMemory<byte> prefix, CancellationToken cancel = default)
    {
        ThrowIfEmpty(prefix);
        var deleted = 0L;
        await foreach (var page in ListPagesAsync(prefix, pageSize: 1000, isForDeletion: true, cancel))
        {
            if (page.Document is null)
            {
                return Failed(page.Outcome, page.Error!);
            }

            foreach (var deletes in page.Document.Items.Select(RecordBytes.KeyOf).Chunk(KeysPerBatch))
            {
                var results = await BatchAsync([.. deletes.Select(static key => BatchCommand.Delete(key))], cancel: cancel);
                deleted += results.Count(static result => result.Outcome == CallOutcome.Ok);
                // CallOutcome is ordered from success to the worst failure.
                if (results.MaxBy(static result => result.Outcome) is { Outcome: > CallOutcome.NotFound } worst)
                {
                    return Failed(worst.Outcome, worst.Error!);
                }
            }
        }

        return new DeletePrefixResult(CallOutcome.Ok, deleted, null);

        // Once records are deleted, the outcome must be Unknown, because all other failures promise that nothing was written.
        DeletePrefixResult Failed(CallOutcome outcome, CallError error) => deleted == 0
            ? new(outcome, 0, error)
            : new(CallOutcome.Unknown, deleted, error with { Message = $"{deleted} records were deleted, then: {error.Message}" });
    }

    internal static void ThrowIfEmpty(ReadOnlyMemory<byte> prefix)
    {
        if (prefix.IsEmpty)
        {
            throw new ArgumentException("An empty prefix would delete all records.", nameof(prefix));
        }
    }

    /// <summary>Sends a command of a batch alone, as part of a call that began at <paramref name="started"/>.</summary>
    internal async ValueTask<BatchResult> SendAsync(BatchCommand command, bool stale, long started, CancellationToken cancel)
    {
        if (command.Op == BatchOp.Get)
        {
            var got = await GetAsync(command.Key, stale, started, cancel);
            return new BatchResult(got.Outcome, got.Value, got.Version, got.Error) { Type = got.Type, ExpiresAt = got.ExpiresAt };
        }

        if (command.Op == BatchOp.Increment)
        {
            var sum = await IncrementAsync(command.Key, command.Delta, command.Options?.TimeToLive, started, cancel);
            var number = Encoding.ASCII.GetBytes(sum.Value.ToString(CultureInfo.InvariantCulture));
            return new BatchResult(sum.Outcome, sum.Outcome == CallOutcome.Ok ? number : default, null, sum.Error);
        }

        var written = await (command.Op switch
        {
            BatchOp.Put => PutAsync(command.Key, command.Value, command.Options, started, cancel),
            BatchOp.Expire => ExpireAsync(command.Key, command.Options?.TimeToLive, started, cancel),
            _ => DeleteAsync(command.Key, command.Options?.IfVersion, started, cancel),
        });
        return new BatchResult(written.Outcome, default, written.Version, written.Error);
    }

    // These three methods convert the result of an automatically batched call to the result type of the single call.
    private static async ValueTask<WriteResult> AsWriteAsync(ValueTask<BatchResult> batched)
    {
        var result = await batched;
        return new WriteResult(result.Outcome, result.Version, result.Error);
    }

    private static async ValueTask<GetResult> AsGetAsync(ValueTask<BatchResult> batched)
    {
        var read = await batched;
        return new GetResult(read.Outcome, read.Value, read.Version, read.Error) { Type = read.Type, ExpiresAt = read.ExpiresAt };
    }

    private static async ValueTask<IncrementResult> AsIncrementAsync(ValueTask<BatchResult> batched)
    {
        var result = await batched;
        var sum = result.Outcome == CallOutcome.Ok
            ? long.Parse(result.Value.Span, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture)
            : 0;
        return new IncrementResult(result.Outcome, sum, result.Error);
    }
}
