using System.Collections.Concurrent;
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
    /// Whether the keys may be written again with other values. A write with an unknown outcome could overwrite such a newer value. So a
    /// call that had such a write returns only after the nodes' timeout for it has passed.
    /// </summary>
    public bool WaitsForLateWrites { get; init; }

    /// <summary>Called with the record key of each value that is not stored because it has expired meanwhile.</summary>
    public Action<byte[]>? OnExpired { get; init; }

    /// <summary>The number of keys that were stored.</summary>
    public long Stored => Interlocked.Read(ref _stored);

    /// <summary>The number of writes whose outcome was unknown, and which were therefore sent again.</summary>
    public long UnknownOutcomes { get; private set; }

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
            await CountUnknownOutcomesAsync(round.Budget.Repeated);
        }

        retries.Stop.ThrowIfCancellationRequested();
        if (round.Budget.Failure is { } failure)
        {
            throw new CopyException(failure.Message, failure.Kind);
        }

        // A late write may have created a partial key again after its collection was complete.
        if (WaitsForLateWrites && round.Budget.Repeated > 0)
        {
            await DeleteAsync(round.PartialKeys.Values);
        }
    }

    /// <summary>Deletes records, and returns how many of them existed.</summary>
    public async Task<int> DeleteAsync(IEnumerable<byte[]> recordKeys)
    {
        var deleted = 0;
        var unknownOutcomes = 0;
        try
        {
            foreach (var commands in recordKeys.Select(static key => BatchCommand.Delete(key)).Chunk(DeletesPerBatch))
            {
                var results = await retries.BatchAsync(async () =>
                {
                    // The request is not cancelled, because its outcome would then be unknown.
                    var attempt = await client.BatchAsync(commands, cancel: CancellationToken.None);
                    unknownOutcomes += attempt.Count(static result => result.Outcome == CallOutcome.Unknown);
                    return attempt;
                });
                deleted += results.Count(static result => result.Outcome == CallOutcome.Ok);
            }
        }
        finally
        {
            await CountUnknownOutcomesAsync(unknownOutcomes);
        }

        return deleted;
    }

    private async Task CountUnknownOutcomesAsync(long count)
    {
        UnknownOutcomes += count;
        if (WaitsForLateWrites && count > 0)
        {
            await Task.Delay(client.Options.WriteAttemptTimeout, retries.Time, CancellationToken.None);
        }
    }

    private Task BuildCollectionsAsync(RedisLink master, IEnumerable<SourceKey> keys, Round round)
    {
        return SharedLink.ForEachAsync(master, keys, BuildAsync, round.Halt.Token);

        async ValueTask BuildAsync(SourceKey key, CollectionSource collection, CancellationToken stop)
        {
            var target = source.RecordKeyOf(master.Database, key.Key);
            var cluster = new ClusterCollections(SendAsync, round.Budget) { MaxKeyBytes = reader.MaxKeyBytes };
            var error = await cluster.BuildAsync(collection, target, key.ExpiresAtMs, stop);
            if (error is null)
            {
                Interlocked.Increment(ref _stored);
            }

            if (!round.Continues(target, error))
            {
                await round.Halt.CancelAsync();
            }

            ValueTask<GetResult> SendAsync(
                ReadOnlyMemory<byte> written, ReadOnlyMemory<byte> body, string? version, CancellationToken cancel)
            {
                if (!written.Span.SequenceEqual(target))
                {
                    round.PartialKeys[target] = written.ToArray();
                }

                return client.SendRedisAsync(written, body, version, cancel);
            }
        }
    }

    // What the workers of one call of WriteAsync share.
    private sealed record Round(RetryBudget Budget, Func<byte[], CallError, bool> Skips, CancellationTokenSource Halt)
    {
        // For each large collection, the temporary key under which it was built.
        public ConcurrentDictionary<byte[], byte[]> PartialKeys { get; } = new(ReferenceEqualityComparer.Instance);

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
