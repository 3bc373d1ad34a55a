using System.Diagnostics.CodeAnalysis;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;

namespace Flotilla.Client;

/// <summary>
/// JSON values without a <see cref="JsonTypeInfo{T}"/>, by reflection. The default options are <see cref="JsonSerializerOptions.Web"/>,
/// as in <c>System.Net.Http.Json</c>.
/// </summary>
/// <remarks>The methods have names of their own, because <c>PutAsync(key, "text")</c> stores the text, and not its JSON.</remarks>
public static class FlotillaJson
{
    internal const string NeedsReflection =
        "This call finds the members of the type by reflection. In a program that is trimmed or compiled ahead of time, "
        + "give a JsonTypeInfo to GetAsync, PutAsync, UpdateAsync, Put, As or Json.";

    /// <summary>Reads a value as JSON; the type's default if there is no record.</summary>
    /// <exception cref="JsonException">The value is not JSON of this type.</exception>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the record is neither a string nor a small hash of text.</exception>
    [RequiresUnreferencedCode(NeedsReflection), RequiresDynamicCode(NeedsReflection)]
    public static ValueTask<T?> GetJsonAsync<T>(
        this IFlotillaDatabase database, FlotillaBytes key, JsonSerializerOptions? options, CancellationToken cancel = default) =>
        database.GetAsync(key, TypeOf<T>(options), cancel);

    /// <inheritdoc cref="GetJsonAsync{T}(IFlotillaDatabase, FlotillaBytes, JsonSerializerOptions, CancellationToken)"/>
    [RequiresUnreferencedCode(NeedsReflection), RequiresDynamicCode(NeedsReflection)]
    public static ValueTask<T?> GetJsonAsync<T>(this IFlotillaDatabase database, FlotillaBytes key, CancellationToken cancel = default) =>
        database.GetJsonAsync<T>(key, options: null, cancel);

    /// <summary>Writes a value as JSON, and returns its version. Without a time to live the record stays.</summary>
    [RequiresUnreferencedCode(NeedsReflection), RequiresDynamicCode(NeedsReflection)]
    public static ValueTask<RecordVersion> PutJsonAsync<T>(
        this IFlotillaDatabase database, FlotillaBytes key, T value, TimeSpan? timeToLive = null, JsonSerializerOptions? options = null,
        CancellationToken cancel = default) => database.PutAsync(key, value, TypeOf<T>(options), timeToLive, cancel);

    /// <summary>Changes a JSON value without losing the change of another writer, and returns what was written.</summary>
    /// <param name="database">The database.</param>
    /// <param name="key">The key.</param>
    /// <param name="change">Makes the new value from the present one, which is the type's default if there is no record. It is called
    /// again if another writer was faster.</param>
    /// <param name="timeToLive">The record's life from now on; null removes its expiry.</param>
    /// <param name="keepExpiry">A record that has an expiry keeps it, and the time to live counts only for others.</param>
    /// <param name="options">How to read and write the value; null for <see cref="JsonSerializerOptions.Web"/>.</param>
    /// <param name="cancel">Cancels the call.</param>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the record is a hash or a collection. It stays as it is.</exception>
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
        options ??= JsonSerializerOptions.Web;

        // New options know no types until this call, which JsonSerializer also makes at their first use.
        options.MakeReadOnly(populateMissingResolver: true);
        return (JsonTypeInfo<T>)options.GetTypeInfo(typeof(T));
    }
}
