using System.Globalization;
using System.Text;
using Flotilla.Contracts;

namespace Flotilla.Client;

/// <content>Many commands in one request.</content>
public sealed partial class FlotillaClient
{
    /// <summary>So many keys fit into a batch, however long they are.</summary>
    internal const int KeysPerBatch = 160;

    /// <summary>
    /// Executes up to 10,000 commands, each with its own result. Commands of one key take effect in their order, others in any
    /// order. Other clients may see some of them done before the rest. Each write takes effect at most once, like a single write.
    /// </summary>
    /// <param name="commands">The commands; at most 16 MiB as JSON.</param>
    /// <param name="stale">Gets may return stale values, from the replica that receives the request.</param>
    /// <param name="cancel">Ends the call. Commands that were not sent get <see cref="CallOutcome.Unavailable"/>, and writes
    /// under way <see cref="CallOutcome.Unknown"/>, both with the code <c>interrupted</c>.</param>
    /// <returns>A result for each command, in their order.</returns>
    public Task<IReadOnlyList<BatchResult>> BatchAsync(
        IReadOnlyList<BatchCommand> commands, bool stale = false, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(commands);
        return new BatchCall(this, _sender, _options, commands, stale, cancel).RunAsync();
    }

    /// <summary>
    /// Executes commands for any keys atomically: all take effect, or none does. The batch takes effect at most once, like a single
    /// write. Shards in the modes quorum and async refuse it.
    /// </summary>
    /// <param name="commands">1 to 1000 puts, deletes, increments and checks, with at most 1 MiB of keys and values.</param>
    /// <param name="cancel">Ends the call.</param>
    public async ValueTask<AtomicResult> AtomicAsync(IReadOnlyList<BatchCommand> commands, CancellationToken cancel = default)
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
            },
            response =>
            {
                var results = new BatchResult[commands.Count];
                _ = BatchJson.Read(response.Body.Span, indexes, results);
                return new AtomicResult(CallOutcome.Ok, results, null, null);
            },
            static (outcome, error, version) => new AtomicResult(outcome, [], version, Explained(error)),
            cancel);
    }

    /// <summary>
    /// Deletes the records whose keys begin with the prefix, page by page. This is not atomic: a record that is written meanwhile may
    /// stay, and after a failure some are gone. Call it again then.
    /// </summary>
    /// <exception cref="ArgumentException">The prefix is empty.</exception>
    public async ValueTask<DeletePrefixResult> DeletePrefixAsync(ReadOnlyMemory<byte> prefix, CancellationToken cancel = default)
    {
        ThrowIfEmpty(prefix);
        var deleted = 0L;
        await foreach (var page in ScanAsync(prefix, cancel: cancel))
        {
            if (page.Document is null)
            {
                return Failed(page.Outcome, page.Error!);
            }

            foreach (var deletes in page.Document.Items.Select(RecordBytes.KeyOf).Chunk(KeysPerBatch))
            {
                var results = await BatchAsync([.. deletes.Select(static key => BatchCommand.Delete(key))], cancel: cancel);
                deleted += results.Count(static result => result.Outcome == CallOutcome.Ok);
                if (results.MaxBy(static result => result.Outcome) is { Outcome: > CallOutcome.NotFound } worst)
                {
                    return Failed(worst.Outcome, worst.Error!);
                }
            }
        }

        return new DeletePrefixResult(CallOutcome.Ok, deleted, null);

        // The other outcomes promise that nothing was written.
        DeletePrefixResult Failed(CallOutcome outcome, CallError error) => deleted == 0 ? new(outcome, 0, error)
            : new(CallOutcome.Unknown, deleted, error with { Message = $"{deleted} records are deleted. Of the next: {error.Message}" });
    }

    internal static void ThrowIfEmpty(ReadOnlyMemory<byte> prefix)
    {
        if (prefix.IsEmpty)
        {
            throw new ArgumentException("An empty prefix would delete all records.", nameof(prefix));
        }
    }

    private static CallError Explained(CallError error) => error.Code is not "unknown_route" ? error
        : error with { Message = "the node asked is of an earlier release, which has no batches: nothing was written" };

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

    private static async ValueTask<WriteResult> WriteAsync(ValueTask<BatchResult> ending)
    {
        var end = await ending;
        return new WriteResult(end.Outcome, end.Version, end.Error);
    }

    private static async ValueTask<GetResult> ReadAsync(ValueTask<BatchResult> ending)
    {
        var end = await ending;
        return new GetResult(end.Outcome, end.Value, end.Version, end.Error) { Type = end.Type, ExpiresAt = end.ExpiresAt };
    }

    private static async ValueTask<IncrementResult> AddAsync(ValueTask<BatchResult> ending)
    {
        var end = await ending;
        var sum = end.Outcome == CallOutcome.Ok
            ? long.Parse(end.Value.Span, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture)
            : 0;
        return new IncrementResult(end.Outcome, sum, end.Error);
    }
}
