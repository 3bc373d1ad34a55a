using System.Runtime.CompilerServices;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Contracts;

namespace Flotilla.Client;

/// <summary>Extension methods that read and write text and JSON values in any <see cref="IFlotillaDatabase"/>.</summary>
public static class FlotillaDatabaseExtensions
{
    /// <summary>Reads a value as a UTF-8 string. Returns null if the key does not exist.</summary>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the record is a Redis collection, or a hash with fields that are not
    /// UTF-8.</exception>
    public static async ValueTask<string?> GetStringAsync(
        this IFlotillaDatabase database, FlotillaBytes key, CancellationToken cancel = default) =>
        (await database.GetAsync(key, cancel).ConfigureAwait(false))?.Content().ToString();

    /// <summary>Reads a value and deserializes it from JSON. Returns the default value of the type if the key does not exist.</summary>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the record is a Redis collection, or a hash with fields that are not
    /// UTF-8.</exception>
    public static async ValueTask<T?> GetAsync<T>(
        this IFlotillaDatabase database, FlotillaBytes key, JsonTypeInfo<T> type, CancellationToken cancel = default) =>
        await database.GetAsync(key, cancel).ConfigureAwait(false) is { } record ? record.Content().As(type) : default;

    /// <inheritdoc cref="IFlotillaDatabase.GetManyAsync"/>
    public static ValueTask<IReadOnlyList<FlotillaRecord?>> GetManyAsync(
        this IFlotillaDatabase database, IEnumerable<string> keys, CancellationToken cancel = default) =>
        database.GetManyAsync(keys.Select(static key => (FlotillaBytes)key), cancel);

    /// <summary>
    /// Serializes a value as JSON, writes it, and returns the new version. If <c>timeToLive</c> is null, the record does not expire.
    /// </summary>
    public static ValueTask<RecordVersion> PutAsync<T>(
        this IFlotillaDatabase database, FlotillaBytes key, T value, JsonTypeInfo<T> type, TimeSpan? timeToLive = null,
        CancellationToken cancel = default) => database.PutAsync(key, FlotillaBytes.Json(value, type), timeToLive, cancel);

    /// <summary>
    /// Writes a value only if the key does not exist. Returns true if the value was written, and false if the key exists.
    /// </summary>
    public static async ValueTask<bool> TryAddAsync(
        this IFlotillaDatabase database, FlotillaBytes key, FlotillaBytes value, TimeSpan? timeToLive = null,
        CancellationToken cancel = default) =>
        await database.TryPutAsync(key, value, RecordVersion.None, timeToLive, cancel).ConfigureAwait(false) is not null;

    /// <summary>
    /// Atomically reads, changes and writes a JSON value, and returns the value that was written. The update uses compare-and-swap, so it
    /// never overwrites a concurrent change.
    /// </summary>
    /// <param name="database">The database.</param>
    /// <param name="key">The key.</param>
    /// <param name="type">The JSON metadata of the value's type.</param>
    /// <param name="change">Computes the new value from the current one, which is the default value of the type if the key does not exist.
    /// It is called again if another writer changes the record first.</param>
    /// <param name="timeToLive">The time to live, counted from this write. Null removes any existing expiry time.</param>
    /// <param name="cancel">Cancels the call.</param>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the record is a Redis hash or collection. It is left unchanged.</exception>
    public static ValueTask<T> UpdateAsync<T>(
        this IFlotillaDatabase database, FlotillaBytes key, JsonTypeInfo<T> type, Func<T?, T> change, TimeSpan? timeToLive = null,
        CancellationToken cancel = default) => database.UpdateAsync(key, type, change, keepExpiry: false, timeToLive, cancel);

    /// <summary>
    /// Atomically reads, changes and writes a JSON value, and returns the value that was written. <c>change</c> is called again if another
    /// writer changes the record first. If <paramref name="keepExpiry"/> is true and the record already has an expiry time, that time is
    /// kept; otherwise <c>timeToLive</c> applies.
    /// </summary>
    [OverloadResolutionPriority(-1)]
    public static async ValueTask<T> UpdateAsync<T>(
        this IFlotillaDatabase database, FlotillaBytes key, JsonTypeInfo<T> type, Func<T?, T> change, bool keepExpiry,
        TimeSpan? timeToLive = null, CancellationToken cancel = default)
    {
        for (var conflicts = 0; ; conflicts++)
        {
            var record = await database.GetAsync(key, cancel).ConfigureAwait(false);
            var changed = change(record is null ? default : record.PlainValue().As(type));
            var value = FlotillaBytes.Json(changed, type);
            var version = record?.Version ?? default;

            // A fake may have only the overload without keepExpiry.
            var write = keepExpiry
                ? database.TryPutAsync(key, value, version, keepExpiry, timeToLive, cancel)
                : database.TryPutAsync(key, value, version, timeToLive, cancel);
            if (await write.ConfigureAwait(false) is not null)
            {
                return changed;
            }

            // Without a pause, all writers of a busy record would collide again, and each attempt is a synced write.
            var time = (database as FlotillaDatabase)?.Client.Options.TimeProvider ?? TimeProvider.System;
            var longestPauseMs = 1 << Math.Min(conflicts, 7); // Doubles from 1 ms up to 128 ms.
            await Task.Delay(TimeSpan.FromMilliseconds(time.Jitter() * longestPauseMs), time, cancel).ConfigureAwait(false);
        }
    }
}
