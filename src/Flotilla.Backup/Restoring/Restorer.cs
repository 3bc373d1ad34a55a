using Flotilla.Backup.Reading;
using Flotilla.Backup.Rebuild;
using Flotilla.Backup.Restoring.Queues;
using Flotilla.Backup.Stores;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Data;
using Flotilla.Machines;
using Flotilla.Server;
using Flotilla.Shards.Requests.Results;

namespace Flotilla.Backup.Restoring;

/// <summary>
/// Writes the records of a backup into a cluster in batches, as a client does, so the new cluster decides which shard gets a record. A
/// shard's idempotency keys are written before its records. So if a client retries a write on the new cluster and the record has been
/// restored, the write's idempotency key has been restored too.
/// </summary>
/// <param name="plan">The cluster, the backup, and the records to leave out.</param>
/// <param name="options">The selected records, the number of workers, and how long to retry.</param>
/// <param name="warn">Called while the cluster is unavailable, and for each collection that it refuses.</param>
/// <param name="report">Learns what has become of the jobs that are newer than the backup.</param>
internal sealed class Restorer(RestorePlan plan, RestoreOptions options, Action<string> warn, Action<Notice> report)
{
    private readonly IClusterTransport _cluster = plan.Cluster;
    private readonly TimeProvider _time = plan.Cluster.Options.TimeProvider;
    private readonly RetryBudget _budget = new(options.GiveUpAfter, plan.Cluster.Options.TimeProvider, warn);
    private readonly KeyBatches _idempotencyKeys = new(plan.Cluster.Options.TimeProvider);

    /// <summary>The plain records that have been read since the last block was sent.</summary>
    private readonly List<OutgoingRecord> _block = [];

    private BulkPuts? _puts;
    private CollectionRestorer? _collections;
    private long _keysStored;
    private long _keysLeftOut;
    private bool _hasSkippedIdempotencyKeys;

    /// <summary>The number of records that are stored so far. Thread-safe.</summary>
    public long Restored => (_puts?.Stored + _collections?.Stored) ?? 0;

    /// <summary>The number of records that were left out so far because they had expired. Thread-safe.</summary>
    public long Expired => (_puts?.Expired + _collections?.Expired) ?? 0;

    /// <summary>
    /// Whether all selected records are strings. Then the records of all shards are merged in key order, so that an empty cluster needs
    /// fewer reads. Other backups are restored shard by shard, because their collections wait in temporary files.
    /// </summary>
    private bool HasOnlyStrings => !plan.Backup.Extremes.HasRedisTypes;

    /// <summary>
    /// Writes the selected records, until the backup ends, <paramref name="stop"/> is cancelled, or a put fails permanently. Then waits for
    /// the outcome of every put that was sent. Call it once.
    /// </summary>
    public async Task RunAsync(CancellationToken stop)
    {
        using var halt = CancellationTokenSource.CreateLinkedTokenSource(stop);
        var puts = new BulkPuts(_cluster, options.Workers, _budget, OnPutEnded, halt) { HasDistinctKeys = true };
        var builder = new ClusterCollections(_cluster.SendRedisAsync, _budget) { MaxKeyBytes = plan.Target.MaxKeyBytes };
        using var collections = new CollectionRestorer(builder, _time, warn) { Selection = options.Selection };
        _puts = puts;
        _collections = collections;
        puts.Start();

        // An idempotency key must not confirm a write whose record is left out. Restoring idempotency keys also needs the permission to
        // write all keys, that is, the empty prefix.
        var restoresIdempotencyKeys = plan.SkippedKeys.Count == 0 && plan.Target.MayWrite([]);
        using var reader = new BackupReader(plan.Backup.File, options.Selection)
        {
            VerifiedCover = plan.Backup.Cover,
            NowMs = _time.UtcMs,
            MergesImages = HasOnlyStrings,
            OnKey = restoresIdempotencyKeys ? _idempotencyKeys.Add : SkipIdempotencyKey,
            OnRecord = (key, value, _, expiresAtMs) => AddRecord(key, value, expiresAtMs, collections),
            AfterBlock = () => SendBlockAsync(puts, halt),
            AfterImage = () => collections.BuildAsync(options.Workers, halt.Token),
        };
        try
        {
            var mayOverwriteJobs = options.Overwrites && plan.Backup.Extremes.MayHaveJobs;
            if (mayOverwriteJobs)
            {
                await new QueueRollback(plan, options.Selection, _budget, halt.Token).RunAsync(report);
            }

            await reader.ReadAsync(halt.Token);
            await PutKeysAsync(_idempotencyKeys.TakeAll(), halt);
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

    /// <summary>Counts what <see cref="RunAsync"/> has written and left out. Call it after that method has ended.</summary>
    public RestoreTotals Totals(TimeSpan duration) => new()
    {
        Backup = plan.Backup.Summary,
        Restored = Restored,
        Expired = Expired,
        Skipped = plan.SkippedKeys.Count,
        Repeated = _budget.Repeated,
        IdempotencyKeys = Interlocked.Read(ref _keysStored),
        IdempotencyKeysLeftOut = Interlocked.Read(ref _keysLeftOut),
        HasSkippedIdempotencyKeys = _hasSkippedIdempotencyKeys,
        Failure = _budget.Failure ?? _collections?.Failure,
        Duration = duration,
    };

    /// <summary>Adds a plain record to the current block, and hands a collection or one of its pages to the collection restorer.</summary>
    private void AddRecord(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs, CollectionRestorer collections)
    {
        // The pages of a collection have hidden keys, which a new prefix does not change.
        var newKey = HiddenRange.Contains(key) ? key : options.Selection.NewKeyOf(key);
        if (plan.SkippedKeys.Count > 0 && plan.SkippedKeys.Contains(Convert.ToBase64String(newKey)))
        {
            return;
        }

        if (!CollectionRestorer.IsPartOfCollection(key, value))
        {
            _block.Add(new OutgoingRecord(newKey.ToArray(), value.ToArray(), expiresAtMs));
        }
        else if (!HasOnlyStrings)
        {
            collections.Add(key, value, expiresAtMs);
        }
    }

    private async ValueTask SendBlockAsync(BulkPuts puts, CancellationTokenSource halt)
    {
        // All idempotency keys of a shard are read before its first record, so a block with records completes their batches.
        await PutKeysAsync(_block.Count > 0 ? _idempotencyKeys.TakeAll() : _idempotencyKeys.TakeFull(), halt);
        foreach (var record in _block)
        {
            await puts.AddAsync(record);
        }

        _block.Clear();
    }

    // Skipping an idempotency key counts only if the key has not expired yet.
    private void SkipIdempotencyKey(RestoredKey key) => _hasSkippedIdempotencyKeys |= key.DueMs > _time.UtcMs();

    private bool OnPutEnded(OutgoingRecord record, CallError? error)
    {
        if (error is not null)
        {
            Fail($"the record {Printable.Field(record.Key)}", error);
        }

        return error is null;
    }

    /// <summary>Puts batches of idempotency keys concurrently, and retries each batch until it is stored or the restore halts.</summary>
    private Task PutKeysAsync(IReadOnlyList<KeyBatch> batches, CancellationTokenSource halt)
    {
        return Workers.ForEachAsync(batches, options.Workers, PutBatchAsync, halt.Token);

        async ValueTask PutBatchAsync(KeyBatch batch, CancellationToken cancel)
        {
            // After a stop, only wait for the requests that were already sent.
            while (!halt.IsCancellationRequested && !await TryPutKeysAsync(batch))
            {
                if (_budget.Failure is not null)
                {
                    await Machine.Current.CancelAsync(halt);
                }
            }
        }
    }

    /// <summary>Puts one batch of idempotency keys. True if the batch needs no further attempt.</summary>
    private async Task<bool> TryPutKeysAsync(KeyBatch batch)
    {
        var result = await _cluster.PutIdempotencyKeysAsync(batch.Key, batch.Body, CancellationToken.None);
        if (result.Outcome == CallOutcome.Ok)
        {
            _budget.Stored();
            Interlocked.Add(ref _keysStored, batch.Count);
            return true;
        }

        if (result.Error!.Code == "unsupported_in_mode")
        {
            Interlocked.Add(ref _keysLeftOut, batch.Count);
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
