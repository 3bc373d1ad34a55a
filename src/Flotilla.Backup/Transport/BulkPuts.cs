using System.Threading.Channels;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Machines;
using Flotilla.Primitives;
using Flotilla.Server.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Resp;

namespace Flotilla.Backup.Transport;

/// <summary>A record to put into a cluster.</summary>
/// <param name="Key">The key.</param>
/// <param name="Value">The value.</param>
/// <param name="ExpiresAtMs">When the record expires, in milliseconds since 1970; 0 for never.</param>
/// <param name="Tag">Any object of the caller, such as the record's line in a file. It comes back with the record's outcome.</param>
internal readonly record struct OutgoingRecord(byte[] Key, byte[] Value, long ExpiresAtMs = 0, object? Tag = null)
{
    /// <summary>Approximate memory that the record takes in this process.</summary>
    public int HeldBytes => Key.Length + Value.Length + 200;

    /// <summary>The time of day minus the monotonic time, by the clock to which <see cref="ExpiresAtMs"/> refers.</summary>
    public long ClockOriginMs { get; init; }

    /// <summary>
    /// Moves the expiry with the cluster's clocks, if these were set while the record waited. The record so keeps its remaining time to
    /// live, as it would have in the cluster.
    /// </summary>
    public OutgoingRecord FollowClock(long originMs, long nowMs)
    {
        var stepMs = originMs - ClockOriginMs;
        var moves = ExpiresAtMs > 0 && Math.Abs(stepMs) > ShardTime.StepMs && !BulkPuts.IsBeyondMaxTtl(ExpiresAtMs, nowMs);
        return moves ? this with { ExpiresAtMs = Math.Max(1, ExpiresAtMs + stepMs), ClockOriginMs = originMs } : this;
    }
}

/// <summary>
/// Puts many records into a cluster. Each of several workers sends the records that arrived during its last batch. Records with the same
/// key keep their order, because one worker has them all and no batch has a key twice. A put with an unknown outcome or a temporary error
/// is retried until its outcome is definite, because writing the same value twice is harmless.
/// </summary>
/// <param name="client">The cluster.</param>
/// <param name="workers">Number of batches in flight at a time.</param>
/// <param name="budget">Stops the workers if nothing could be stored for too long.</param>
/// <param name="onEnded">
/// Called for each record that is stored (no error) or refused permanently. Returning false for a refused record stops the workers.
/// </param>
/// <param name="halt">When cancelled, the workers only wait for requests that were already sent.</param>
internal sealed class BulkPuts(
    IClusterTransport client, int workers, RetryBudget budget, Func<OutgoingRecord, CallError?, bool> onEnded, CancellationTokenSource halt)
{
    // The number of single puts that a worker has in flight when it can't use a batch.
    private const int SinglesAtOnce = 64;

    private const int MaxBatchRecords = 500;
    private const int MaxBatchBytes = 256 << 10;
    private const int MaxHeldBytes = 8 << 20;

    // A signal that wakes AddAsync when a worker has released memory.
    private readonly Channel<bool> _memoryReleased =
        Channel.CreateBounded<bool>(new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite });
    private readonly List<Channel<(OutgoingRecord Record, uint Hash)>> _queues = [];
    private readonly Lock _batchLock = new();
    private readonly Task[] _running = new Task[workers];
    private long _heldBytes;
    private long _stored;
    private long _expired;

    /// <summary>Adapts the options of a client that this many workers will share.</summary>
    public static FlotillaClientOptions Options(FlotillaClientOptions options, int workers) => options with
    {
        DirectRouting = true,
        MaxIdleConnections = workers * SinglesAtOnce, // A new connection for each put would use up this machine's ports.
    };

    /// <summary>Whether an expiry is too far in the future for a put, so that only a Redis command can set it.</summary>
    public static bool IsBeyondMaxTtl(long expiresAtMs, long nowMs) => expiresAtMs - nowMs > RecordRules.MaxTtlMs;

    /// <summary>Called for each record that is left out because it has expired.</summary>
    public Action<OutgoingRecord>? LeftOut { get; init; }

    /// <summary>Called for each put whose outcome is unknown, before it is retried.</summary>
    public Action<OutgoingRecord>? InDoubt { get; init; }

    /// <summary>Whether no key is added twice. If so, the workers share one queue, so that records arrive roughly in order.</summary>
    public bool HasDistinctKeys { get; init; }

    /// <summary>The number of records that are stored so far.</summary>
    public long Stored => Interlocked.Read(ref _stored);

    /// <summary>The number of records that were left out because they had expired.</summary>
    public long Expired => Interlocked.Read(ref _expired);

    /// <summary>Starts the workers. Call it once, first.</summary>
    public void Start()
    {
        for (var i = 0; i < workers; i++)
        {
            // Each worker gets a new queue. With distinct keys only the first worker does, and the others share that queue.
            if (i == 0 || !HasDistinctKeys)
            {
                var options = new UnboundedChannelOptions { SingleReader = !HasDistinctKeys, SingleWriter = true };
                _queues.Add(Channel.CreateUnbounded<(OutgoingRecord, uint)>(options));
            }

            _running[i] = WorkAsync(_queues[^1].Reader);
        }
    }

    /// <summary>
    /// Queues a record, and waits while the queued records use too much memory. Only one caller may add records at a time.
    /// </summary>
    public async ValueTask AddAsync(OutgoingRecord record)
    {
        if (record.ExpiresAtMs > 0)
        {
            record = record with { ClockOriginMs = ReadClock().OriginMs };
        }

        while (Interlocked.Read(ref _heldBytes) > MaxHeldBytes)
        {
            _ = await _memoryReleased.Reader.ReadAsync(halt.Token);
        }

        Interlocked.Add(ref _heldBytes, record.HeldBytes);
        var hash = Crc32C.Compute(0, record.Key); // Unlike HashCode, it is the same in every process, so a simulator run repeats.
        _ = _queues[(int)(hash % _queues.Count)].Writer.TryWrite((record, hash));
    }

    /// <summary>Ends the input. Waits until all records are settled or the workers were stopped.</summary>
    public async Task CompleteAsync()
    {
        foreach (var queue in _queues)
        {
            queue.Writer.Complete();
        }

        await Waits.All(_running);
    }

    private async Task WorkAsync(ChannelReader<(OutgoingRecord Record, uint Hash)> queue)
    {
        var batch = new List<OutgoingRecord>();
        var hashes = new HashSet<uint>();
        while (await queue.WaitToReadAsync() && !halt.IsCancellationRequested)
        {
            var bytes = TakeBatch(queue, batch, hashes);
            while (batch.Count > 0 && !halt.IsCancellationRequested)
            {
                await PutBatchAsync(batch);
            }

            Interlocked.Add(ref _heldBytes, -bytes);
            _ = _memoryReleased.Writer.TryWrite(true);
        }
    }

    /// <summary>Fills an empty batch, and returns its <see cref="OutgoingRecord.HeldBytes"/>.</summary>
    private int TakeBatch(ChannelReader<(OutgoingRecord Record, uint Hash)> queue, List<OutgoingRecord> batch, HashSet<uint> hashes)
    {
        var bytes = 0;
        hashes.Clear();
        lock (_batchLock)
        {
            while (batch.Count < MaxBatchRecords && queue.TryPeek(out var next))
            {
                // A repeated hash may be a repeated key, so it ends the batch. The first record is taken however large it is.
                var isNewKey = hashes.Add(next.Hash);
                var fits = batch.Count == 0 || bytes + next.Record.HeldBytes <= MaxBatchBytes;
                if (!isNewKey || !fits)
                {
                    break;
                }

                _ = queue.TryRead(out _);
                batch.Add(next.Record);
                bytes += next.Record.HeldBytes;
            }
        }

        return bytes;
    }

    /// <summary>Sends a batch once. Afterwards the list contains only the records that must be sent again.</summary>
    private async Task PutBatchAsync(List<OutgoingRecord> batch)
    {
        // A put carries a time to live. Each attempt computes it from the present time, so that a retry does not delay the expiry.
        var (now, originMs) = ReadClock();
        for (var i = 0; i < batch.Count; i++)
        {
            batch[i] = batch[i].FollowClock(originMs, now);
        }

        var expiredCount = batch.RemoveAll(record => ReportIfExpired(record, now));
        Interlocked.Add(ref _expired, expiredCount);
        if (batch.Count == 0)
        {
            return;
        }

        var results = batch.Count == 1 ? [await PutAloneAsync(batch[0], now)] : await PutTogetherAsync(batch, now);
        var stored = 0;
        var toRetry = 0;
        for (var i = 0; i < batch.Count; i++)
        {
            if (results[i].Outcome == CallOutcome.Ok && IsBeyondMaxTtl(batch[i].ExpiresAtMs, now))
            {
                // The expiry is later than a put can express, so PEXPIREAT sets it. The quorum and async modes lack that command. In those
                // modes the record keeps the longest expiry that a put allows.
                var expiryResult = await ExpireAsync(batch[i], results[i].Version);
                if (expiryResult.Error?.Code is not "unsupported_in_mode")
                {
                    results[i] = expiryResult;
                }
            }

            var (outcome, _, _, error) = results[i];
            if (outcome == CallOutcome.Unknown)
            {
                InDoubt?.Invoke(batch[i]);
            }

            if (outcome == CallOutcome.Ok)
            {
                stored++;
                _ = onEnded(batch[i], null);
            }
            else if (budget.Retries(outcome, error!))
            {
                batch[toRetry] = batch[i]; // The records to retry collect at the front of the list.
                toRetry++;
            }
            else if (!onEnded(batch[i], error))
            {
                await Machine.Current.CancelAsync(halt);
            }
        }

        batch.RemoveRange(toRetry, batch.Count - toRetry);
        if (stored > 0)
        {
            budget.Stored();
            Interlocked.Add(ref _stored, stored);
        }
        else if (budget.Failure is not null)
        {
            await Machine.Current.CancelAsync(halt);
        }
    }

    private (long NowMs, long OriginMs) ReadClock()
    {
        var time = client.Options.TimeProvider;
        var nowMs = time.UtcMs();
        return (nowMs, nowMs - time.MonotonicMs());
    }

    /// <summary>Returns whether a record has expired, and if so passes it to <see cref="LeftOut"/>.</summary>
    private bool ReportIfExpired(in OutgoingRecord record, long now)
    {
        var hasExpired = record.ExpiresAtMs > 0 && record.ExpiresAtMs <= now;
        if (hasExpired)
        {
            LeftOut?.Invoke(record);
        }

        return hasExpired;
    }

    private async Task<BatchResult[]> PutTogetherAsync(List<OutgoingRecord> batch, long now)
    {
        var commands = batch.ConvertAll(record => BatchCommand.Put(record.Key, record.Value, OptionsOf(record, now)));
        BatchResult[] results = [.. await client.BatchAsync(commands, CancellationToken.None)];

        // A node refuses the whole batch if one record is invalid. Single puts give each record its own result.
        int[] refused = [.. Enumerable.Range(0, results.Length).Where(i =>
            results[i].Outcome == CallOutcome.Failed && !RetryBudget.RejectsClient(results[i].Outcome, results[i].Error))];
        await Workers.ForEachAsync(
            refused, SinglesAtOnce, async (i, _) => results[i] = await PutAloneAsync(batch[i], now), CancellationToken.None);
        return results;
    }

    // A long record is sent alone and as raw bytes: JSON could be six times as long.
    private async Task<BatchResult> PutAloneAsync(OutgoingRecord record, long now)
    {
        var result = await client.PutAsync(record.Key, record.Value, OptionsOf(record, now), CancellationToken.None);
        return new BatchResult(result.Outcome, default, result.Version, result.Error);
    }

    // The condition keeps an attempt that arrives late from changing the expiry of a newer value.
    private async Task<BatchResult> ExpireAsync(OutgoingRecord record, string? version)
    {
        using var body = new RespWriter();
        var command = ElementPage.Command("PEXPIREAT", record.Key, $"{record.ExpiresAtMs}");
        body.WriteArrayHeader(command.Length);
        Array.ForEach(command, word => body.WriteBulkString(word.Span));
        var result = await client.SendRedisAsync(record.Key, body.Unsent, version, CancellationToken.None);

        // After a mismatch, either an earlier attempt has set the expiry, or the record was replaced.
        return result.Error?.Code is "version_mismatch"
            ? new BatchResult(CallOutcome.Ok, default, result.Version, null)
            : new BatchResult(result.Outcome, default, result.Version, result.Error);
    }

    private static PutOptions? OptionsOf(in OutgoingRecord record, long now)
    {
        if (record.ExpiresAtMs == 0)
        {
            return null;
        }

        var timeToLiveMs = Math.Min(record.ExpiresAtMs - now, RecordRules.MaxTtlMs);
        return new PutOptions { TimeToLive = TimeSpan.FromSeconds(timeToLiveMs / 1000.0) };
    }
}
