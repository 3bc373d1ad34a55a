// Optimistic concurrency control (Kung and Robinson, TODS 1981), with an atomic batch as its validation and write phase. A run is one call
// of the application's function. Its reads hold if the records that it has read still have the same versions.
// 1. A run's writes go into one batch with a check for each key read. So the run takes effect at the moment of that batch.
// 2. The caller gets a result or an exception of the function only if its reads held at one moment during the call.
// 3. The function runs again only if it is certain that the last run wrote nothing.
// 4. The function's own checks are in the same batch. A failed check ends the call only if the reads held, because the function may have
//    derived the check from an outdated read.
using Flotilla.Contracts;

namespace Flotilla.Client;

/// <summary>
/// Extension methods that run optimistic transactions in any <see cref="IFlotillaDatabase"/>. The keys can be in any shards.
/// </summary>
public static class FlotillaTransactions
{
    private const double SlowestCommitMs = 10;
    private static readonly FlotillaClientOptions Defaults = new() { Endpoints = [] };

    /// <summary>Commits the batch of one run, as <see cref="IFlotillaDatabase.CommitAsync"/> does.</summary>
    internal delegate ValueTask<CommitResult> Commit(AtomicBatch batch, CancellationToken cancel);

    /// <summary>
    /// Runs a function as an optimistic transaction. Its writes are committed if no record that it read has changed; otherwise the function
    /// runs again. The transaction is strictly serializable and takes effect at most once.
    /// </summary>
    /// <param name="database">The database.</param>
    /// <param name="function">The body of the transaction. It can run several times, always in the caller's context, so it should have no
    /// side effects. If it throws, nothing is written. The exception is rethrown unless the function had read outdated records, in which
    /// case it runs again.</param>
    /// <param name="cancel">Cancels the reads and the commit. A commit that is already in flight may still take effect.</param>
    /// <exception cref="FlotillaException">A read or the commit failed. The code is <c>conflict</c> if conflicts with other writers
    /// continued until <see cref="FlotillaClientOptions.Timeout"/>, <c>version_mismatch</c> if a <see cref="FlotillaTransaction.Check"/>
    /// failed, and <c>wrong_type</c> if the function would overwrite a Redis hash or collection that it has read with a string.</exception>
    public static Task TransactAsync(
        this IFlotillaDatabase database, Func<FlotillaTransaction, Task> function, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(function);
        return database.TransactAsync(WithResultAsync, cancel);

        async Task<bool> WithResultAsync(FlotillaTransaction transaction)
        {
            await function(transaction).ConfigureAwait(false);
            return true;
        }
    }

    /// <inheritdoc cref="TransactAsync(IFlotillaDatabase, Func{FlotillaTransaction, Task}, CancellationToken)"/>
    /// <returns>The result of the function's last run.</returns>
    public static async Task<T> TransactAsync<T>(
        this IFlotillaDatabase database, Func<FlotillaTransaction, Task<T>> function, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(database);
        ArgumentNullException.ThrowIfNull(function);
        return await database.TransactAsync(function, commit: null, cancel);
    }

    /// <summary>
    /// Runs a transaction. If <paramref name="commit"/> is not null, it commits each run that returns, even a run without writes. A worker
    /// uses it to add the completion of its job to the batch.
    /// </summary>
    internal static async Task<T> TransactAsync<T>(
        this IFlotillaDatabase database, Func<FlotillaTransaction, Task<T>> function, Commit? commit, CancellationToken cancel)
    {
        var options = (database as FlotillaDatabase)?.Client.Options ?? Defaults;
        using var measured = new MeasuredTransaction(options.TimeProvider);
        try
        {
            return await RunUntilCommittedAsync(database, function, commit, options, measured, cancel);
        }
        catch (Exception failure)
        {
            measured.Fail(failure);
            throw;
        }
    }

    private static async Task<T> RunUntilCommittedAsync<T>(
        IFlotillaDatabase database, Func<FlotillaTransaction, Task<T>> function, Commit? commit, FlotillaClientOptions options,
        MeasuredTransaction measured, CancellationToken cancel)
    {
        var time = options.TimeProvider;
        var prefetched = ReadAhead.None;
        long? firstConflict = null;
        for (var runs = 1; ; runs++)
        {
            cancel.ThrowIfCancellationRequested();
            var transaction = new FlotillaTransaction(database, prefetched, cancel);
            var run = RunAsync(function, transaction);
            var hasReturned = await ReturnsNormallyAsync(run);
            var hasWritesOrChecks = transaction.Writes.Count + transaction.Required.Count > 0;
            var needsCommit = hasReturned && (commit is not null || hasWritesOrChecks);
            cancel.ThrowIfCancellationRequested();
            var commitStarted = time.GetTimestamp();
            var isFinal = needsCommit
                ? await TryCommitAsync(database, transaction, commit ?? database.CommitAsync, cancel)
                : await ReadsHoldAsync(database, transaction, cancel);
            if (isFinal)
            {
                return await run; // The function's result, or its exception.
            }

            measured.Conflict();
            firstConflict ??= time.GetTimestamp();
            if (time.GetElapsedTime(firstConflict.Value) >= options.Timeout)
            {
                throw new FlotillaException(
                    CallOutcome.Unavailable,
                    "conflict",
                    $"conflict: Other writers changed what the transaction read, {runs} times in a row. Nothing was written.");
            }

            await Task.Delay(time.Jitter() * LongestPause(runs, time.GetElapsedTime(commitStarted)), time, cancel);
            prefetched = await ReadAhead.ForAsync(transaction, database, cancel);
        }
    }

    /// <summary>
    /// The longest backoff before the next run, as a multiple of the commit time. It first grows until few transactions compete, because on
    /// a busy key single-shard transactions always beat the slower multi-shard ones. It then shrinks, so that the oldest transactions get
    /// the most attempts.
    /// </summary>
    private static TimeSpan LongestPause(int runs, TimeSpan commitTime)
    {
        var growingFactor = Math.Pow(8, runs);
        var shrinkingFactor = 256.0 / runs;
        var commitMs = Math.Min(commitTime.TotalMilliseconds, SlowestCommitMs);
        return TimeSpan.FromMilliseconds(commitMs * Math.Min(growingFactor, shrinkingFactor));
    }

    private static async Task<T> RunAsync<T>(Func<FlotillaTransaction, Task<T>> function, FlotillaTransaction transaction)
    {
        T result;
        try
        {
            result = await function(transaction).ConfigureAwait(false);
        }
        finally
        {
            transaction.End();
        }

        transaction.ThrowIfTypeIsLost();
        return result;
    }

    /// <summary>False if the function throws. An outage or a write in doubt is thrown at once, since it allows no other run.</summary>
    private static async Task<bool> ReturnsNormallyAsync(Task run)
    {
        try
        {
            await run.ConfigureAwait(false);
            return true;
        }
        catch (Exception failure) when (failure is not FlotillaException { Outcome: CallOutcome.Unavailable or CallOutcome.Unknown })
        {
            return false;
        }
    }

    private static async Task<bool> TryCommitAsync(
        IFlotillaDatabase database, FlotillaTransaction transaction, Commit commit, CancellationToken cancel)
    {
        try
        {
            var batch = new AtomicBatch([.. transaction.Checks, .. transaction.Required, .. transaction.Writes]);
            var result = await commit(batch, cancel).ConfigureAwait(false);
            if (result.FailedCheck is { } failed && transaction.Required.Contains(failed))
            {
                throw Mismatch(failed); // The last catch below decides whether the caller gets this.
            }

            return result.Committed;
        }
        catch (FlotillaException lost) when (lost.Outcome == CallOutcome.Unknown && transaction.Writes.Count == 0)
        {
            throw ReadsNotChecked(lost); // The outcome is unknown, but the function has made no writes.
        }
        catch (FlotillaException refusal) when (refusal.Outcome == CallOutcome.Failed)
        {
            // A failed check, a bad key or a bad time to live may also come from outdated reads. In that case the function runs again.
            if (transaction.ReadKeys.Count == 0 || await CheckReadsAsync(database, transaction, cancel).ConfigureAwait(false))
            {
                throw;
            }

            return false;
        }
    }

    /// <summary>Whether the reads of the transaction were a consistent snapshot.</summary>
    private static async Task<bool> ReadsHoldAsync(IFlotillaDatabase database, FlotillaTransaction transaction, CancellationToken cancel) =>
        transaction.SawOneMoment || await CheckReadsAsync(database, transaction, cancel).ConfigureAwait(false);

    /// <summary>Whether all reads still hold.</summary>
    private static async Task<bool> CheckReadsAsync(IFlotillaDatabase database, FlotillaTransaction transaction, CancellationToken cancel)
    {
        try
        {
            return (await database.CommitAsync(new AtomicBatch([.. transaction.Checks]), cancel).ConfigureAwait(false)).Committed;
        }
        catch (FlotillaException lost) when (lost.Outcome == CallOutcome.Unknown)
        {
            throw ReadsNotChecked(lost);
        }
    }

    private static FlotillaException ReadsNotChecked(FlotillaException lost) =>
        new(CallOutcome.Unavailable, lost.Code, $"{lost.Code}: The transaction's reads could not be checked. Nothing was written.");

    private static FlotillaException Mismatch(AtomicStep.Check check) =>
        new(CallOutcome.Failed, "version_mismatch", $"version_mismatch: The check of {check.Key} did not hold. Nothing was written.")
        {
            FailedCheck = check,
        };
}
