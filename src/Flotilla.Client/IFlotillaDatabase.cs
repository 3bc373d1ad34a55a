using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Runtime.CompilerServices;

namespace Flotilla.Client;

/// <summary>
/// The records of a Flotilla cluster. <see cref="FlotillaDatabase"/> implements it. <see cref="FlotillaDatabaseExtensions"/> and
/// <see cref="FlotillaJson"/> add text and JSON. Thread-safe.
/// </summary>
/// <remarks>
/// A missing record and a condition that does not hold are results. Every other failure is a <see cref="FlotillaException"/>, thrown
/// after all retries. A write takes effect at most once. A cancelled call throws <see cref="OperationCanceledException"/>; a write may
/// then have happened.
/// <para>Members with a body are built from those without, so a fake or a wrapper need not implement them. One that reads the
/// steps of a batch must heed <see cref="AtomicStep.Put.KeepExpiry"/> and <see cref="AtomicStep.Increment.TimeToLive"/>.</para>
/// </remarks>
public interface IFlotillaDatabase
{
    /// <summary>Reads a record; null if there is none.</summary>
    ValueTask<FlotillaRecord?> GetAsync(FlotillaBytes key, CancellationToken cancel = default);

    /// <summary>Writes a value, and returns its version. Without a time to live the record stays.</summary>
    ValueTask<RecordVersion> PutAsync(
        FlotillaBytes key, FlotillaBytes value, TimeSpan? timeToLive = null, CancellationToken cancel = default);

    /// <summary>
    /// Writes a value if the record still has <paramref name="ifVersion"/>, or for <see cref="RecordVersion.None"/> if there is no
    /// record. Returns the new version, or null if the condition did not hold.
    /// </summary>
    ValueTask<RecordVersion?> TryPutAsync(
        FlotillaBytes key, FlotillaBytes value, RecordVersion ifVersion, TimeSpan? timeToLive = null, CancellationToken cancel = default);

    /// <summary>Deletes a record. Returns false if there was none.</summary>
    ValueTask<bool> DeleteAsync(FlotillaBytes key, CancellationToken cancel = default);

    /// <summary>Deletes a record if it still has <paramref name="ifVersion"/>. Returns false if it has another, or is gone.</summary>
    ValueTask<bool> TryDeleteAsync(FlotillaBytes key, RecordVersion ifVersion, CancellationToken cancel = default);

    /// <summary>Adds to a decimal 64-bit integer, and returns the sum. A missing record counts as 0.</summary>
    ValueTask<long> IncrementAsync(FlotillaBytes key, long delta = 1, CancellationToken cancel = default);

    /// <summary>Executes all steps of the batch, or none if a check does not hold.</summary>
    ValueTask<CommitResult> CommitAsync(AtomicBatch batch, CancellationToken cancel = default);

    /// <summary>Reads the records whose keys begin with the prefix, in the order of their keys. This is not a snapshot.</summary>
    IAsyncEnumerable<FlotillaRecord> ScanAsync(FlotillaBytes prefix, CancellationToken cancel = default);

    /// <summary>
    /// Reports each change of the records whose keys begin with the prefix, once, and in order for each key. The watch begins with
    /// the loop over it, and continues at another endpoint if its node fails. It throws with the code <c>compacted</c> if changes are
    /// no longer available.
    /// </summary>
    IAsyncEnumerable<FlotillaChange> WatchAsync(
        FlotillaBytes prefix, FlotillaWatchOptions? options = null, CancellationToken cancel = default);

    /// <summary>Reads the records of a range of keys, in the byte order of their keys. This is not a snapshot.</summary>
    /// <remarks>A wrapper should pass this call on: the default implementation also reads records before the range.</remarks>
    /// <param name="from">The first key, which is included; empty to begin with the first record.</param>
    /// <param name="to">The end, which is excluded; empty for no end.</param>
    /// <param name="limit">The most records; 0 for no limit.</param>
    /// <param name="prefix">Only keys that begin with it. <paramref name="from"/> and <paramref name="to"/> are still whole keys.</param>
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

    /// <summary>Reads the record of each key, or null, in the order of the keys. They may be of any shards. This is no snapshot.</summary>
    async ValueTask<IReadOnlyList<FlotillaRecord?>> GetManyAsync(IEnumerable<FlotillaBytes> keys, CancellationToken cancel = default) =>
        await keys.ToAsyncEnumerable().Select(GetAsync).ToListAsync(cancel).ConfigureAwait(false);

    /// <summary>
    /// As the other overload. With <paramref name="keepExpiry"/>, a record that has an expiry keeps it, and the time to live counts only
    /// for others.
    /// </summary>
    [OverloadResolutionPriority(-1)]
    async ValueTask<RecordVersion?> TryPutAsync(
        FlotillaBytes key, FlotillaBytes value, RecordVersion ifVersion, bool keepExpiry, TimeSpan? timeToLive = null,
        CancellationToken cancel = default)
    {
        var batch = new AtomicBatch().Check(key, ifVersion).Put(key, value, keepExpiry, timeToLive);
        return await CommitAsync(batch, cancel).ConfigureAwait(false) is { Committed: true } result ? result.Version : null;
    }

    /// <summary>Adds to a counter, and returns the sum. The counter gets the time to live unless it has an expiry.</summary>
    [OverloadResolutionPriority(-1)]
    async ValueTask<long> IncrementAsync(FlotillaBytes key, long delta, TimeSpan? timeToLive, CancellationToken cancel = default) =>
        await this.TryAddAsync(key, delta.ToString(CultureInfo.InvariantCulture), timeToLive, cancel).ConfigureAwait(false)
            ? delta
            : (await CommitAsync(new AtomicBatch().Increment(key, delta, timeToLive), cancel).ConfigureAwait(false)).Sums[0];

    /// <summary>
    /// Sets a record's time to live, or for null removes its expiry. The record gets a new version. Returns false if there is none.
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
