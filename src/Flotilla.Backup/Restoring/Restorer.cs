using System.Collections.Frozen;
using Flotilla.Backup.Format;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Rebuild;
using Flotilla.Backup.Stores;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Data;
using Flotilla.Server;
using Flotilla.Shards.Requests.Results;

namespace Flotilla.Backup.Restoring;

/// <summary>
/// Writes the records of a backup into a cluster in batches, as a client does, so the new cluster decides which shard gets a record. A
/// shard's idempotency keys are written before its records. So if a client retries a write on the new cluster and the record has been
/// restored, the write's idempotency key has been restored too.
/// </summary>
internal sealed class Restorer(IClusterTransport client, int workers, TimeSpan giveUpAfter, Action<string> warn)
{
    private readonly RetryBudget _budget = new(giveUpAfter, client.Options.TimeProvider, warn);
    private BulkPuts? _puts;
    private CollectionRestorer? _collections;
    private long _keys;
    private long _keysLeftOut;

    /// <summary>What the cluster accepts.</summary>
    public RestoreTarget Target { get; init; } = new();

    /// <summary>The records to leave out, as their keys in the cluster, in base64.</summary>
    public IReadOnlySet<string> Skipped { get; init; } = FrozenSet<string>.Empty;

    /// <summary>
    /// Whether all selected records are strings. Then those of all shards are put together in key order, so that an empty cluster needs
    /// fewer reads. Other backups are restored shard by shard, since collections wait in temporary files.
    /// </summary>
    public bool HasOnlyStrings { get; init; }

    /// <summary>Records stored.</summary>
    public long Restored => (_puts?.Stored + _collections?.Stored) ?? 0;

    /// <summary>Records left out because they had expired.</summary>
    public long Expired => (_puts?.Expired + _collections?.Expired) ?? 0;

    /// <summary>Idempotency keys stored.</summary>
    public long IdempotencyKeys => Interlocked.Read(ref _keys);

    /// <summary>Idempotency keys left out because their shard's mode keeps none.</summary>
    public long IdempotencyKeysLeftOut => Interlocked.Read(ref _keysLeftOut);

    /// <summary>Whether idempotency keys were left out, because the user lacks the permission or because records were left out.</summary>
    public bool HasSkippedKeys { get; private set; }

    /// <summary>Puts that were repeated.</summary>
    public long Repeated => _budget.Repeated;

    /// <summary>Why the restore is not complete, or null.</summary>
    public LoadFailure? Failure => _budget.Failure ?? _collections?.Failure;

    /// <summary>
    /// Restores the records that count, until the backup ends, <paramref name="stop"/> is cancelled, or a put fails for good.
    /// Waits for the outcome of every put that was sent.
    /// </summary>
    public async Task RunAsync(StoredBackup backup, Selection selection, SlotCover counting, CancellationToken stop)
    {
        using var halt = CancellationTokenSource.CreateLinkedTokenSource(stop);
        var puts = _puts = new BulkPuts(client, workers, _budget, Ended, halt) { HasDistinctKeys = true };
        var cluster = new ClusterCollections(client.SendRedisAsync, _budget) { MaxKeyBytes = Target.MaxKeyBytes };
        using var collections = new CollectionRestorer(cluster, client.Options.TimeProvider, warn) { Selection = selection };
        _collections = collections;
        puts.Start();
        var block = new List<OutgoingRecord>();
        var keys = new KeyBatches(client.Options.TimeProvider);
        using var reader = new BackupReader(backup, selection, client.Options.TimeProvider)
        {
            Counting = counting,
            MergesImages = HasOnlyStrings,

            // An idempotency key must not confirm a write whose record is left out.
            OnKey = Skipped.Count == 0 && Target.MayWrite([]) ? keys.Add : SkipKey,
            OnRecord = (key, value, _, expiresAtMs) =>
            {
                var newKey = HiddenRange.Contains(key) ? key : selection.NewKeyOf(key);
                if (Skipped.Count > 0 && Skipped.Contains(Convert.ToBase64String(newKey)))
                {
                    return;
                }

                if (!CollectionRestorer.Takes(key, value))
                {
                    block.Add(new OutgoingRecord(newKey.ToArray(), value.ToArray(), expiresAtMs));
                }
                else if (!HasOnlyStrings)
                {
                    collections.Add(key, value, expiresAtMs);
                }
            },
            AfterBlock = async () =>
            {
                // All keys of a shard come before its first block with records.
                await PutKeysAsync(keys.Take(all: block.Count > 0), halt);
                foreach (var record in block)
                {
                    await puts.AddAsync(record);
                }

                block.Clear();
            },
            AfterImage = () => collections.BuildAsync(workers, halt.Token),
        };
        try
        {
            await reader.ReadAsync(halt.Token);
            await PutKeysAsync(keys.Take(all: true), halt);
        }
        catch (OperationCanceledException) when (halt.IsCancellationRequested)
        {
            // Records that were read but not sent are not counted.
        }
        catch (StoreException problem)
        {
            _budget.Fail(new LoadFailure(problem.Message, problem.Kind));
        }
        catch (CopyException problem)
        {
            _budget.Fail(new LoadFailure(problem.Message, problem.Kind));
        }
        finally
        {
            await puts.CompleteAsync();
        }
    }

    private void SkipKey(RestoredKey key) => HasSkippedKeys |= key.DueMs > client.Options.TimeProvider.UtcMs();

    private bool Ended(OutgoingRecord record, CallError? error)
    {
        if (error is not null)
        {
            Fail($"the record {Printable.Field(record.Key)}", error);
        }

        return error is null;
    }

    private Task PutKeysAsync(IReadOnlyList<(byte[] Key, byte[] Body, int Count)> batches, CancellationTokenSource halt) =>
        Parallel.ForEachAsync(
            batches, new ParallelOptions { MaxDegreeOfParallelism = workers, CancellationToken = halt.Token }, async (batch, _) =>
        {
            // After a stop, only wait for the requests that were already sent.
            while (!halt.IsCancellationRequested && !await TryPutKeysAsync(batch.Key, batch.Body, batch.Count))
            {
                if (_budget.Failure is not null)
                {
                    await halt.CancelAsync();
                }
            }
        });

    /// <summary>Puts one batch of idempotency keys. True if the batch needs no further attempt.</summary>
    private async Task<bool> TryPutKeysAsync(byte[] key, byte[] body, int count)
    {
        var result = await client.PutIdempotencyKeysAsync(key, body, CancellationToken.None);
        if (result.Outcome == CallOutcome.Ok)
        {
            _budget.Stored();
            Interlocked.Add(ref _keys, count);
            return true;
        }

        if (result.Error!.Code == "unsupported_in_mode")
        {
            Interlocked.Add(ref _keysLeftOut, count);
            return true;
        }

        if (!_budget.Retries(result.Outcome, result.Error))
        {
            Fail("idempotency keys", result.Error);
        }

        return false;
    }

    private void Fail(string what, CallError error) =>
        _budget.Fail(new LoadFailure($"the cluster refused {what}: {error.Message} ({error.Code})", FailureKind.Permanent));
}
