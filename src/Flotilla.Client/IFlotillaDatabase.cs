namespace Flotilla.Client;

/// <summary>
/// The records of a Flotilla cluster. <see cref="FlotillaDatabase"/> implements it, and <see cref="FlotillaDatabaseExtensions"/> adds
/// text and JSON. Thread-safe.
/// </summary>
/// <remarks>
/// A missing record and a condition that does not hold are results. Every other failure is a <see cref="FlotillaException"/>, thrown
/// after all retries. A write takes effect at most once. A cancelled call throws <see cref="OperationCanceledException"/>; a write may
/// then have happened.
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
}
