using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Runtime.CompilerServices;

namespace Flotilla.Client;

/// <summary>
/// Reads, writes and watches the records of a Flotilla cluster. <see cref="FlotillaDatabase"/> implements this interface, and
/// <see cref="FlotillaDatabaseExtensions"/> and <see cref="FlotillaJson"/> add methods for text and JSON. Thread-safe.
/// </summary>
/// <remarks>
/// A missing key or a failed condition is reported in the return value. Any other failure throws a <see cref="FlotillaException"/> once all
/// retries have failed. A write takes effect at most once. A cancelled call throws <see cref="OperationCanceledException"/>, but a
/// cancelled write may still have taken effect. <para>A fake or a wrapper needs to implement only the members without a default
/// implementation. If it interprets the steps of a batch, it must honor <see cref="AtomicStep.Put.KeepExpiry"/> and
/// <see cref="AtomicStep.Increment.TimeToLive"/>. A batch that enqueues jobs has <see cref="AtomicStep.Enqueue"/> steps.</para>
/// </remarks>
public interface IFlotillaDatabase
{
    /// <summary>Reads a record. Returns null if the key does not exist.</summary>
    ValueTask<FlotillaRecord?> GetAsync(FlotillaBytes key, CancellationToken cancel = default);

    /// <summary>
    /// Writes a value and returns the new version. If <c>timeToLive</c> is null, the record does not expire, even if it had an expiry time
    /// before.
    /// </summary>
    ValueTask<RecordVersion> PutAsync(
        FlotillaBytes key, FlotillaBytes value, TimeSpan? timeToLive = null, CancellationToken cancel = default);

    /// <summary>
    /// Writes a value only if the record has the version <paramref name="ifVersion"/> (compare-and-swap). Pass
    /// <see cref="RecordVersion.None"/> to write only if the key does not exist. If <c>timeToLive</c> is null, the record does not expire.
    /// </summary>
    /// <returns>The new version, or null if the condition failed.</returns>
    ValueTask<RecordVersion?> TryPutAsync(
        FlotillaBytes key, FlotillaBytes value, RecordVersion ifVersion, TimeSpan? timeToLive = null, CancellationToken cancel = default);

    /// <summary>Deletes a record. Returns true if the record was deleted, and false if the key did not exist.</summary>
    ValueTask<bool> DeleteAsync(FlotillaBytes key, CancellationToken cancel = default);

    /// <summary>
    /// Deletes a record only if it has the version <paramref name="ifVersion"/>. Returns false if the record has a different version or
    /// does not exist.
    /// </summary>
    ValueTask<bool> TryDeleteAsync(FlotillaBytes key, RecordVersion ifVersion, CancellationToken cancel = default);

    /// <summary>
    /// Atomically increments a counter and returns its new value. A counter is a 64-bit integer stored as decimal text, and a missing key
    /// counts as 0.
    /// </summary>
    ValueTask<long> IncrementAsync(FlotillaBytes key, long delta = 1, CancellationToken cancel = default);

    /// <summary>
    /// Applies all steps of a batch atomically. If a check fails, nothing is written and <c>CommitResult.Committed</c> is false.
    /// </summary>
    ValueTask<CommitResult> CommitAsync(AtomicBatch batch, CancellationToken cancel = default);

    /// <summary>
    /// Reads all records whose keys start with the prefix, in key order. The scan is not a snapshot: it may or may not see concurrent
    /// writes.
    /// </summary>
    IAsyncEnumerable<FlotillaRecord> ScanAsync(FlotillaBytes prefix, CancellationToken cancel = default);

    /// <summary>
    /// Streams the changes to all records whose keys start with the prefix. Each change is reported once, and the changes to one key are in
    /// order. The watch starts when you begin to enumerate it, and fails over to another endpoint if its node fails. It throws a
    /// <c>FlotillaException</c> with the code <c>compacted</c> if the cluster no longer retains the changes that it needs.
    /// </summary>
    IAsyncEnumerable<FlotillaChange> WatchAsync(
        FlotillaBytes prefix, FlotillaWatchOptions? options = null, CancellationToken cancel = default);

    /// <summary>
    /// Reads the records in a range of keys, in the byte order of the keys. The scan is not a snapshot: it may or may not see concurrent
    /// writes.
    /// </summary>
    /// <remarks>A wrapper should forward this call, because the default implementation also reads the records before the range.</remarks>
    /// <param name="from">The inclusive lower bound; empty to start at the first record.</param>
    /// <param name="to">The exclusive upper bound; empty for no upper bound.</param>
    /// <param name="limit">The maximum number of records to return; 0 for no limit.</param>
    /// <param name="prefix">Returns only keys that start with this prefix. <paramref name="from"/> and <paramref name="to"/> are still
    /// complete keys, including the prefix.</param>
    /// <param name="cancel">Cancels the scan.</param>
    /// <exception cref="ArgumentOutOfRangeException">The limit is negative.</exception>
    [SuppressMessage("Naming", "CA1716", Justification = "Visual Basic can write the parameter as [to].")]
    IAsyncEnumerable<FlotillaRecord> ScanRangeAsync(
        FlotillaBytes from = default, FlotillaBytes to = default, int limit = 0, FlotillaBytes prefix = default,
        CancellationToken cancel = default)
    {
        var range = new ScanRange(from, to, limit, prefix);
        if (range.IsEmpty)
        {
            return AsyncEnumerable.Empty<FlotillaRecord>();
        }

        var records = ScanAsync(range.Prefix, cancel)
            .SkipWhile(record => range.BeginsAfter(record.Key))
            .TakeWhile(record => !range.EndsBefore(record.Key));
        return limit == 0 ? records : records.Take(limit);
    }

    /// <summary>
    /// Reads several records from any shards. The result is in the order of the keys, with null for each key that does not exist. The
    /// records are not a consistent snapshot; use a transaction if you need one.
    /// </summary>
    async ValueTask<IReadOnlyList<FlotillaRecord?>> GetManyAsync(IEnumerable<FlotillaBytes> keys, CancellationToken cancel = default) =>
        await keys.ToAsyncEnumerable().Select(GetAsync).ToListAsync(cancel).ConfigureAwait(false);

    /// <summary>
    /// Writes a value only if the record has the version <c>ifVersion</c>; <c>RecordVersion.None</c> requires that the key does not exist.
    /// If <paramref name="keepExpiry"/> is true and the record already has an expiry time, that time is kept; otherwise <c>timeToLive</c>
    /// applies.
    /// </summary>
    /// <returns>The new version, or null if the condition failed.</returns>
    [OverloadResolutionPriority(-1)]
    async ValueTask<RecordVersion?> TryPutAsync(
        FlotillaBytes key, FlotillaBytes value, RecordVersion ifVersion, bool keepExpiry, TimeSpan? timeToLive = null,
        CancellationToken cancel = default)
    {
        var batch = new AtomicBatch().Check(key, ifVersion).Put(key, value, keepExpiry, timeToLive);
        return await CommitAsync(batch, cancel).ConfigureAwait(false) is { Committed: true } result ? result.Version : null;
    }

    /// <summary>
    /// Atomically increments a counter and returns its new value. A missing key counts as 0. <c>timeToLive</c> applies only if the counter
    /// has no expiry time yet.
    /// </summary>
    [OverloadResolutionPriority(-1)]
    async ValueTask<long> IncrementAsync(FlotillaBytes key, long delta, TimeSpan? timeToLive, CancellationToken cancel = default) =>
        await this.TryAddAsync(key, delta.ToString(CultureInfo.InvariantCulture), timeToLive, cancel).ConfigureAwait(false)
            ? delta
            : (await CommitAsync(new AtomicBatch().Increment(key, delta, timeToLive), cancel).ConfigureAwait(false)).Sums[0];

    /// <summary>
    /// Sets the time to live of a record; null removes its expiry time. The record gets a new version. Returns false if the key does not
    /// exist.
    /// </summary>
    async ValueTask<bool> ExpireAsync(FlotillaBytes key, TimeSpan? timeToLive, CancellationToken cancel = default)
    {
        while (await GetAsync(key, cancel).ConfigureAwait(false) is { } record)
        {
            var value = record.Type is null ? record.Value : throw new NotSupportedException($"Implement ExpireAsync for a {record.Type}.");
            if (await TryPutAsync(key, value, record.Version, timeToLive, cancel).ConfigureAwait(false) is not null)
            {
                return true;
            }
        }

        return false;
    }

    /// <inheritdoc cref="FlotillaClient.DeletePrefixAsync"/>
    /// <returns>How many records were deleted.</returns>
    async ValueTask<long> DeletePrefixAsync(FlotillaBytes prefix, CancellationToken cancel = default)
    {
        FlotillaClient.ThrowIfEmpty(prefix.Memory);
        var keys = await ScanAsync(prefix, cancel).Select(static record => record.Key).ToListAsync(cancel).ConfigureAwait(false);
        return await keys.ToAsyncEnumerable().LongCountAsync(DeleteAsync, cancel).ConfigureAwait(false);
    }
}
