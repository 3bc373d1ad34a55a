// The protocol of a queue (docs/internals/queues.md).
// 1. A job is exactly one record. Every change of its state is a move: one atomic batch that checks the record's version, deletes the
//    record, and writes it under another key. A key never gets the same version twice, so at most one move from each version succeeds.
// 2. A handler's writes are in the batch that checks and deletes the running record. That batch leaves no record behind, so the writes of
//    at most one attempt take effect.
// 3. Clocks decide only when a job may be claimed. Invariants 1 and 2 do not depend on them.
// 4. Every move can be made without making the record larger, so nodes accept it even if a quota is full or a disk is low.
using System.Text;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;

namespace Flotilla.Extensions.Queues;

/// <summary>A job's record, as it was read or written.</summary>
internal sealed record StoredJob(JobKey Key, FlotillaBytes Value, RecordVersion Version)
{
    /// <summary>The ID that the enqueuer chose, or else the job's serial.</summary>
    public string Id => JobRecord.Decode(Value.Memory)?.Id ?? Key.Serial;

    /// <summary>The <see cref="JobRecord.Origin"/> of the jobs that this job's handler enqueues.</summary>
    public string Origin => JobRecord.Decode(Value.Memory)?.Origin ?? Key.Serial;
}

/// <summary>Jobs of one state in key order, and whether more follow.</summary>
internal sealed record StoredJobs(IReadOnlyList<StoredJob> Jobs, bool HasMore);

/// <summary>Reads and changes the records of one queue. Failures throw <see cref="FlotillaException"/>. Thread-safe.</summary>
internal sealed class JobStore(FlotillaDatabase database, QueueKeys keys)
{
    private const int MaxErrorLength = 4000;

    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(200);

    public FlotillaDatabase Database => database;

    public QueueKeys Keys => keys;

    public TimeProvider Time { get; } = database.Clock();

    /// <summary>The time of the queue's shard.</summary>
    public ValueTask<ShardTime> NowAsync(CancellationToken cancel) => database.ClockOf(keys).ReadAsync(cancel);

    /// <summary>Reads one page of jobs, starting at a key.</summary>
    public async Task<StoredJobs> ReadAsync(JobKey from, int limit, CancellationToken cancel)
    {
        var folder = keys.FolderOf(from.State);
        var cursor = new ScanRange(keys.KeyOf(from), to: default, limit, folder).FirstCursor();
        var jobs = new List<StoredJob>();

        // Somebody may have written other records among the jobs. If a page has only such records, go on to the next page.
        do
        {
            var page = await database.ListAsync(folder, limit, cursor, cancel);
            foreach (var record in page.Items.Select(FlotillaDatabase.RecordOf))
            {
                if (record.Type is null && keys.JobOf(record.Key.ToString()) is { } key)
                {
                    jobs.Add(new StoredJob(key, record.Value, record.Version));
                }
            }

            cursor = page.Cursor;
        }
        while (jobs.Count == 0 && cursor is not null);

        return new StoredJobs(jobs, HasMore: cursor is not null);
    }

    /// <summary>Claims all the jobs, and counts an attempt for each. Returns no jobs if one of them has changed.</summary>
    public async Task<IReadOnlyList<StoredJob>> ClaimAsync(IReadOnlyList<StoredJob> jobs, TimeSpan lease, CancellationToken cancel)
    {
        var endMs = await TimeAfterAsync(lease, cancel);
        return await MoveAsync([.. jobs.Select(job => new Move(job, JobState.Running, endMs, job.Key.Attempts + 1))], cancel);
    }

    /// <summary>Extends the lease of a running job. Returns null if the job has changed.</summary>
    public async Task<StoredJob?> RenewAsync(StoredJob job, TimeSpan lease, CancellationToken cancel) =>
        await MoveAsync(new Move(job, JobState.Running, await TimeAfterAsync(lease, cancel), job.Key.Attempts), cancel);

    /// <summary>Puts a running job back at its old place in the queue, and takes its attempt back. False if the job has changed.</summary>
    public async Task<bool> ReleaseAsync(StoredJob job, long dueMs, CancellationToken cancel) =>
        await MoveAsync(new Move(job, JobState.Waiting, dueMs, job.Key.Attempts - 1), cancel) is not null;

    /// <summary>
    /// Ends a failed attempt. The job is due again after <paramref name="retryDelay"/>, or becomes a dead letter if that is null. False if
    /// the job has changed.
    /// </summary>
    public async Task<bool> FailAsync(StoredJob job, string error, TimeSpan? retryDelay, CancellationToken cancel)
    {
        var atMs = await TimeAfterAsync(retryDelay ?? TimeSpan.Zero, cancel);
        var move = new Move(job, retryDelay is null ? JobState.Dead : JobState.Delayed, atMs, job.Key.Attempts);
        try
        {
            return await MoveAsync(move with { Value = WithError(job.Value, error) }, cancel) is not null;
        }
        catch (FlotillaException refusal) when (refusal.Code is "overloaded" or "too_large")
        {
            // There is no space for the error's text, which is also in the worker's log.
            return await MoveAsync(move, cancel) is not null;
        }
    }

    /// <summary>Commits a handler's batch together with the completion of its job. Returns null if the job has changed.</summary>
    public async Task<CommitResult?> CompleteAsync(StoredJob job, AtomicBatch batch, CancellationToken cancel)
    {
        // The fence comes first, so that the result names it if several checks fail.
        var fence = new AtomicStep.Check(keys.KeyOf(job.Key), job.Version);
        var origin = batch.Steps.Any(static step => step is AtomicStep.Enqueue) ? job.Origin : null;
        var ownSteps = batch.Steps.Select(step => step is AtomicStep.Enqueue followUp ? followUp with { Origin = origin } : step);
        AtomicStep[] steps = [fence, .. ownSteps, new AtomicStep.Delete(fence.Key)];
        var result = await database.CommitAsync(steps, waitsForCapacity: false, cancel);
        return result.FailedCheck == fence ? null : result;
    }

    private static FlotillaBytes WithError(FlotillaBytes value, string error)
    {
        var shortened = error.Length <= MaxErrorLength ? error : error[..MaxErrorLength] + "…";

        // The round trip replaces unpaired surrogates, which JSON cannot hold.
        var text = Encoding.UTF8.GetString(Encoding.UTF8.GetBytes(shortened));
        return JobRecord.Decode(value.Memory) is { } record ? (record with { Error = text }).Encode() : value;
    }

    private async ValueTask<long> TimeAfterAsync(TimeSpan delay, CancellationToken cancel) =>
        (await NowAsync(cancel)).LatestMs + (long)Math.Ceiling(delay.TotalMilliseconds);

    private async Task<StoredJob?> MoveAsync(Move move, CancellationToken cancel) =>
        await MoveAsync([move], cancel) is [var moved] ? moved : null;

    // Repeats the batch until its outcome is known. Otherwise a lost response would cost the job an attempt and a whole lease.
    private async Task<IReadOnlyList<StoredJob>> MoveAsync(Move[] moves, CancellationToken cancel)
    {
        AtomicStep[] steps =
        [
            .. moves.Select(move => new AtomicStep.Check(keys.KeyOf(move.From.Key), move.From.Version)),
            .. moves.Select(move => new AtomicStep.Delete(keys.KeyOf(move.From.Key))),
            .. moves.Select(move => new AtomicStep.Put(keys.KeyOf(move.To), move.Value, TimeToLive: null)),
        ];
        var isInDoubt = false;
        while (true)
        {
            try
            {
                var result = await database.CommitAsync(steps, waitsForCapacity: false, cancel);
                if (result.Committed)
                {
                    return Array.ConvertAll(moves, move => new StoredJob(move.To, move.Value, result.Version));
                }

                // A check has failed. After a lost response, the cause may be this worker's own earlier attempt.
                return isInDoubt ? await FindMovedAsync(moves, cancel) : [];
            }
            catch (FlotillaException failure) when (failure.Outcome == CallOutcome.Unknown || (isInDoubt && IsOutage(failure)))
            {
                isInDoubt = true;
                await Task.Delay(RetryPause, Time, cancel);
            }
        }

        static bool IsOutage(FlotillaException failure) => failure is { Outcome: CallOutcome.Unavailable, Code: not "overloaded" };
    }

    private async Task<IReadOnlyList<StoredJob>> FindMovedAsync(Move[] moves, CancellationToken cancel)
    {
        var records = await database.GetManyAsync(moves.Select(move => keys.KeyOf(move.To)), cancel);
        var moved = new List<StoredJob>();
        foreach (var (move, record) in moves.Zip(records))
        {
            if (record is not null)
            {
                moved.Add(new StoredJob(move.To, record.Value, record.Version));
            }
        }

        return moved;
    }

    private sealed record Move(StoredJob From, JobState State, long AtMs, int Attempts)
    {
        public JobKey To => new(State, AtMs, From.Key.Serial, Attempts);

        public FlotillaBytes Value { get; init; } = From.Value;
    }
}
