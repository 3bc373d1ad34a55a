using Flotilla.Backup;
using Flotilla.Backup.Rebuild;
using Flotilla.Backup.Transport;
using Flotilla.Client;

namespace Flotilla.Cli.FromRedis;

/// <summary>Keys that were read from one server of Redis. The elements of the collections among them are still to be read there.</summary>
internal sealed record KeyGroup(RedisLink Master, List<SourceKey> Keys);

/// <summary>Stores keys of Redis in Flotilla, and deletes them there. One caller at a time.</summary>
/// <param name="source">The Redis.</param>
/// <param name="reader">Knows Flotilla's limits.</param>
/// <param name="client">Flotilla.</param>
/// <param name="retries">Decides how long to retry.</param>
internal sealed class KeyWriter(RedisSource source, KeyReader reader, FlotillaClient client, CopyRetries retries)
{
    /// <summary>Batches that are under way at a time.</summary>
    public const int Workers = 8;

    private const int DeletesPerBatch = 500;
    private long _stored;

    /// <summary>
    /// Called, on any thread, with the record key of each write that was sent again because it got no answer. The earlier attempt may
    /// still take effect, and overwrite a newer value.
    /// </summary>
    public Action<byte[]>? OnInDoubt { get; init; }

    /// <summary>Called with the record key of each value that is not stored because it has expired meanwhile.</summary>
    public Action<byte[]>? OnExpired { get; init; }

    /// <summary>The number of keys that were stored.</summary>
    public long Stored => Interlocked.Read(ref _stored);

    /// <summary>The text for a record that Flotilla refuses to store.</summary>
    public static string Describe(byte[] key, CallError error) => $"Flotilla refuses {Findings.Show(key)}: {error.Message} ({error.Code})";

    /// <summary>Stores all keys that have no refusal. Returns when Flotilla has acknowledged them.</summary>
    /// <param name="groups">The keys.</param>
    /// <param name="skips">Gets each record key that Flotilla refuses, on any thread. Returns true to continue without the key.</param>
    /// <exception cref="CopyException">A key is refused and not skipped, or one side has been unavailable for too long.</exception>
    public async Task WriteAsync(IAsyncEnumerable<KeyGroup> groups, Func<byte[], CallError, bool> skips)
    {
        using var halt = CancellationTokenSource.CreateLinkedTokenSource(retries.Stop);
        var round = new Round(retries.NewBudget("stored"), skips, halt);
        var puts = new BulkPuts(
            new ClientTransport(client), Workers, round.Budget, (record, error) => round.Continues(record.Key, error), halt)
        {
            LeftOut = record => OnExpired?.Invoke(record.Key),
            InDoubt = record => OnInDoubt?.Invoke(record.Key),
        };
        puts.Start();
        try
        {
            await foreach (var (master, keys) in groups)
            {
                halt.Token.ThrowIfCancellationRequested();
                foreach (var key in keys.Where(static key => key is { Refusal: null, IsCollection: false }))
                {
                    await puts.AddAsync(new OutgoingRecord(source.RecordKeyOf(master.Database, key.Key), key.Value, key.ExpiresAtMs));
                }

                await BuildCollectionsAsync(master, keys.Where(static key => key.IsCollection), round);
            }
        }
        catch (OperationCanceledException) when (halt.IsCancellationRequested)
        {
            // The reason is thrown below.
        }
        finally
        {
            await puts.CompleteAsync();
            Interlocked.Add(ref _stored, puts.Stored);
        }

        retries.Stop.ThrowIfCancellationRequested();
        if (round.Budget.Failure is { } failure)
        {
            throw new CopyException(failure.Message, failure.Kind);
        }
    }

    /// <summary>Deletes records, and returns how many of them existed.</summary>
    public async Task<int> DeleteAsync(IEnumerable<byte[]> recordKeys)
    {
        var deleted = 0;
        foreach (var keys in recordKeys.Chunk(DeletesPerBatch))
        {
            var commands = Array.ConvertAll(keys, static key => BatchCommand.Delete(key));
            var results = await retries.BatchAsync(async () =>
            {
                // The request is not cancelled, because its outcome would then be unknown.
                var attempt = await client.BatchAsync(commands, cancel: CancellationToken.None);
                foreach (var key in keys.Where((_, index) => attempt[index].Outcome == CallOutcome.Unknown))
                {
                    OnInDoubt?.Invoke(key);
                }

                return attempt;
            });
            deleted += results.Count(static result => result.Outcome == CallOutcome.Ok);
        }

        return deleted;
    }

    // Sends one transaction of the build of the collection "target". The transaction's own key may be the collection's partial key.
    private async ValueTask<GetResult> SendAsync(
        byte[] target, ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> commands, string? version, CancellationToken cancel)
    {
        if (version is not null)
        {
            // Once any attempt has an answer, the version keeps the others from taking effect. Until then, one may still rename the key.
            var conditional = await client.SendRedisAsync(key, commands, version, cancel);
            if (conditional.Outcome is CallOutcome.Unknown or CallOutcome.Unavailable)
            {
                OnInDoubt?.Invoke(target);
            }

            return conditional;
        }

        var result = await client.SendRedisOnceAsync(key, commands, cancel);
        if (result.Outcome == CallOutcome.Unknown)
        {
            OnInDoubt?.Invoke(key.ToArray());
            await retries.PauseAsync(); // The caller retries at once.
        }

        return result;
    }

    private Task BuildCollectionsAsync(RedisLink master, IEnumerable<SourceKey> keys, Round round)
    {
        return SharedLink.ForEachAsync(master, keys, BuildAsync, round.Halt.Token);

        async ValueTask BuildAsync(SourceKey key, CollectionSource collection, CancellationToken stop)
        {
            var target = source.RecordKeyOf(master.Database, key.Key);
            SendRedis send = (recordKey, commands, version, cancel) => SendAsync(target, recordKey, commands, version, cancel);
            var cluster = new ClusterCollections(send, round.Budget) { MaxKeyBytes = reader.MaxKeyBytes };
            var error = await cluster.BuildAsync(NewerStreams.ForCopy(collection), target, key.ExpiresAtMs, stop);
            if (error is null)
            {
                Interlocked.Increment(ref _stored);
            }

            if (!round.Continues(target, error))
            {
                await round.Halt.CancelAsync();
            }
        }
    }

    // What the workers of one call of WriteAsync share.
    private sealed record Round(RetryBudget Budget, Func<byte[], CallError, bool> Skips, CancellationTokenSource Halt)
    {
        // Handles the final result of a key's write. Returns false if the round must stop.
        public bool Continues(byte[] key, CallError? error)
        {
            if (error is null || Skips(key, error))
            {
                return true;
            }

            Budget.Fail(new LoadFailure(Describe(key, error), FailureKind.Permanent));
            return false;
        }
    }
}
