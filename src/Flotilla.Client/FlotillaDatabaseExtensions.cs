using System.Runtime.CompilerServices;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Contracts;

namespace Flotilla.Client;

/// <summary>Text and JSON values for any <see cref="IFlotillaDatabase"/>.</summary>
public static class FlotillaDatabaseExtensions
{
    /// <summary>Reads a value as UTF-8; null if there is no record.</summary>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the record is neither a string nor a small hash of text.</exception>
    public static async ValueTask<string?> GetStringAsync(
        this IFlotillaDatabase database, FlotillaBytes key, CancellationToken cancel = default) =>
        (await database.GetAsync(key, cancel).ConfigureAwait(false))?.Content().ToString();

    /// <summary>Reads a value as JSON; the type's default if there is no record.</summary>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the record is neither a string nor a small hash of text.</exception>
    public static async ValueTask<T?> GetAsync<T>(
        this IFlotillaDatabase database, FlotillaBytes key, JsonTypeInfo<T> type, CancellationToken cancel = default) =>
        await database.GetAsync(key, cancel).ConfigureAwait(false) is { } record ? record.Content().As(type) : default;

    /// <inheritdoc cref="IFlotillaDatabase.GetManyAsync"/>
    public static ValueTask<IReadOnlyList<FlotillaRecord?>> GetManyAsync(
        this IFlotillaDatabase database, IEnumerable<string> keys, CancellationToken cancel = default) =>
        database.GetManyAsync(keys.Select(static key => (FlotillaBytes)key), cancel);

    /// <summary>Writes a value as JSON, and returns its version.</summary>
    public static ValueTask<RecordVersion> PutAsync<T>(
        this IFlotillaDatabase database, FlotillaBytes key, T value, JsonTypeInfo<T> type, TimeSpan? timeToLive = null,
        CancellationToken cancel = default) => database.PutAsync(key, FlotillaBytes.Json(value, type), timeToLive, cancel);

    /// <summary>Writes a value if there is no record. Returns false if there is one.</summary>
    public static async ValueTask<bool> TryAddAsync(
        this IFlotillaDatabase database, FlotillaBytes key, FlotillaBytes value, TimeSpan? timeToLive = null,
        CancellationToken cancel = default) =>
        await database.TryPutAsync(key, value, RecordVersion.None, timeToLive, cancel).ConfigureAwait(false) is not null;

    /// <summary>Changes a JSON value without losing the change of another writer, and returns what was written.</summary>
    /// <param name="database">The database.</param>
    /// <param name="key">The key.</param>
    /// <param name="type">How to read and write the value.</param>
    /// <param name="change">Makes the new value from the present one, which is the type's default if there is no record. It is called
    /// again if another writer was faster.</param>
    /// <param name="timeToLive">The record's life from now on; null removes its expiry.</param>
    /// <param name="cancel">Cancels the call.</param>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the record is a hash or a collection. It stays as it is.</exception>
    public static ValueTask<T> UpdateAsync<T>(
        this IFlotillaDatabase database, FlotillaBytes key, JsonTypeInfo<T> type, Func<T?, T> change, TimeSpan? timeToLive = null,
        CancellationToken cancel = default) => database.UpdateAsync(key, type, change, keepExpiry: false, timeToLive, cancel);

    /// <summary>
    /// As the other overload. With <paramref name="keepExpiry"/>, a record that has an expiry keeps it, and the time to live counts only
    /// for others.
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
            var (value, version) = (FlotillaBytes.Json(changed, type), record?.Version ?? default);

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
            await Task.Delay(TimeSpan.FromMilliseconds(time.Jitter() * (1 << Math.Min(conflicts, 7))), time, cancel).ConfigureAwait(false);
        }
    }
}
