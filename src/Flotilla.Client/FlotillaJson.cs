using System.Diagnostics.CodeAnalysis;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;

namespace Flotilla.Client;

/// <summary>
/// Extension methods that serialize JSON values by reflection, so they need no <see cref="JsonTypeInfo{T}"/>. The default options are
/// those of <see cref="JsonSerializerOptions.Web"/>, but they also store public fields, and restore properties without a public setter. If
/// a value would not come back from its JSON, a write throws <see cref="NotSupportedException"/>, and stores nothing.
/// </summary>
/// <remarks>
/// These methods have <c>Json</c> in their names because <c>PutAsync(key, "text")</c> stores the text itself, not its JSON form.
/// </remarks>
public static class FlotillaJson
{
    internal const string NeedsReflection =
        "This call finds the members of the type by reflection. In a program that is trimmed or compiled ahead of time, "
        + "give a JsonTypeInfo to GetAsync, PutAsync, UpdateAsync, Put, As or Json.";

    /// <summary>Reads a value and deserializes it from JSON. Returns the default value of the type if the key does not exist.</summary>
    /// <exception cref="JsonException">The value is not valid JSON for the requested type.</exception>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the record is a Redis collection, or a hash with fields that are not
    /// UTF-8.</exception>
    [RequiresUnreferencedCode(NeedsReflection), RequiresDynamicCode(NeedsReflection)]
    public static ValueTask<T?> GetJsonAsync<T>(
        this IFlotillaDatabase database, FlotillaBytes key, JsonSerializerOptions? options, CancellationToken cancel = default) =>
        database.GetAsync(key, TypeOf<T>(options), cancel);

    /// <inheritdoc cref="GetJsonAsync{T}(IFlotillaDatabase, FlotillaBytes, JsonSerializerOptions, CancellationToken)"/>
    [RequiresUnreferencedCode(NeedsReflection), RequiresDynamicCode(NeedsReflection)]
    public static ValueTask<T?> GetJsonAsync<T>(this IFlotillaDatabase database, FlotillaBytes key, CancellationToken cancel = default) =>
        database.GetJsonAsync<T>(key, options: null, cancel);

    /// <summary>
    /// Serializes a value as JSON, writes it, and returns the new version. If <c>timeToLive</c> is null, the record does not expire.
    /// </summary>
    [RequiresUnreferencedCode(NeedsReflection), RequiresDynamicCode(NeedsReflection)]
    public static ValueTask<RecordVersion> PutJsonAsync<T>(
        this IFlotillaDatabase database, FlotillaBytes key, T value, TimeSpan? timeToLive = null, JsonSerializerOptions? options = null,
        CancellationToken cancel = default) => database.PutAsync(key, value, TypeOf<T>(options), timeToLive, cancel);

    /// <summary>
    /// Atomically reads, changes and writes a JSON value, and returns the value that was written. The update uses compare-and-swap, so it
    /// never overwrites a concurrent change.
    /// </summary>
    /// <param name="database">The database.</param>
    /// <param name="key">The key.</param>
    /// <param name="change">Computes the new value from the current one, which is the default value of the type if the key does not exist.
    /// It is called again if another writer changes the record first.</param>
    /// <param name="timeToLive">The time to live, counted from this write. Null means that the record does not expire.</param>
    /// <param name="keepExpiry">True to keep the record's existing expiry time. <paramref name="timeToLive"/> then applies only if the
    /// record has none.</param>
    /// <param name="options">The serializer options; null for the defaults.</param>
    /// <param name="cancel">Cancels the call.</param>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the record is a Redis hash or collection. It is left unchanged.</exception>
    [RequiresUnreferencedCode(NeedsReflection), RequiresDynamicCode(NeedsReflection)]
    public static ValueTask<T> UpdateJsonAsync<T>(
        this IFlotillaDatabase database, FlotillaBytes key, Func<T?, T> change, TimeSpan? timeToLive = null, bool keepExpiry = false,
        JsonSerializerOptions? options = null, CancellationToken cancel = default) =>
        database.UpdateAsync(key, TypeOf<T>(options), change, keepExpiry, timeToLive, cancel);

    /// <inheritdoc cref="FlotillaTransaction.GetAsync{T}"/>
    [RequiresUnreferencedCode(NeedsReflection), RequiresDynamicCode(NeedsReflection)]
    public static Task<T?> GetJsonAsync<T>(
        this FlotillaTransaction transaction, FlotillaBytes key, JsonSerializerOptions? options = null) =>
        transaction.GetAsync(key, TypeOf<T>(options));

    /// <inheritdoc cref="FlotillaTransaction.Put{T}"/>
    [RequiresUnreferencedCode(NeedsReflection), RequiresDynamicCode(NeedsReflection)]
    public static void PutJson<T>(
        this FlotillaTransaction transaction, FlotillaBytes key, T value, TimeSpan? timeToLive = null, bool keepExpiry = false,
        JsonSerializerOptions? options = null) => transaction.Put(key, value, TypeOf<T>(options), timeToLive, keepExpiry);

    /// <inheritdoc cref="FlotillaBytes.As{T}"/>
    [RequiresUnreferencedCode(NeedsReflection), RequiresDynamicCode(NeedsReflection)]
    public static T? As<T>(this FlotillaBytes bytes, JsonSerializerOptions? options = null) => bytes.As(TypeOf<T>(options));

    [RequiresUnreferencedCode(NeedsReflection), RequiresDynamicCode(NeedsReflection)]
    internal static JsonTypeInfo<T> TypeOf<T>(JsonSerializerOptions? options)
    {
        if (options is null)
        {
            return JsonDefaults.Of<T>();
        }

        // New options know no types until this call, which JsonSerializer also makes at their first use.
        options.MakeReadOnly(populateMissingResolver: true);
        return options.GetTypeInfo<T>();
    }
}
