using System.Runtime.CompilerServices;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Logging;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// Implements <c>HybridCache</c> on top of the library FusionCache, but behaves like Microsoft's implementation. FusionCache's own adapter
/// is not used, because it gives all callers the same object and has different defaults. Thread-safe.
/// <para>A copy is an entry in this process's memory. A fill is the work after a local miss (<see cref="SharedFills"/>).</para>
/// </summary>
internal sealed partial class FlotillaHybridCache(
    IFusionCache fusion, EntrySerializer serializer, HybridSettings settings, CacheMetrics metrics, ILogger logger) : HybridCache
{
    /// <summary>Marks that no duration was chosen: FusionCache's default of 30 s plus one tick, to tell it from a chosen 30 s.</summary>
    public static readonly TimeSpan NoDuration = TimeSpan.FromSeconds(30) + TimeSpan.FromTicks(1);

    private static readonly TimeSpan DefaultDuration = TimeSpan.FromMinutes(5);

    private readonly SharedFills _fills = new();

    /// <inheritdoc/>
    public override async ValueTask<T> GetOrCreateAsync<TState, T>(
        string key, TState state, Func<TState, CancellationToken, ValueTask<T>> factory, HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null, CancellationToken cancellationToken = default)
    {
        cancellationToken.ThrowIfCancellationRequested();
        var flags = FlagsOf(options);
        var hasFactory = !flags.HasFlag(HybridCacheEntryFlags.DisableUnderlyingData);
        if (!IsCached(key))
        {
            return hasFactory ? await factory(state, cancellationToken).ConfigureAwait(false) : default!;
        }

        var values = serializer.ValuesOf<T>();
        var entry = OptionsOf(key, options);
        var copy = await TryGetCopyAsync<T>(key, entry, cancellationToken).ConfigureAwait(false);
        if (copy.HasValue && entry.EagerRefreshThreshold is null)
        {
            metrics.CountRead(isHit: true);
            return values.CopyCached(copy.Value);
        }

        // With a local copy, the call only starts the eager refresh. It must not join a fill, whose value may be older.
        var fill = FillOf(key, state, hasFactory ? factory : null, entry, tags);
        var (value, isHit) = copy.HasValue
            ? await fill(new SharedFills.Fill(canBeCancelled: false)).Observed().WaitAsync(cancellationToken).ConfigureAwait(false)
            : await _fills.JoinAsync(key, flags, fill, cancellationToken).ConfigureAwait(false);
        metrics.CountRead(isHit || copy.HasValue);
        return values.CopyCached(value);
    }

    /// <inheritdoc/>
    public override ValueTask SetAsync<T>(
        string key, T value, HybridCacheEntryOptions? options = null, IEnumerable<string>? tags = null,
        CancellationToken cancellationToken = default)
    {
        var values = serializer.ValuesOf<T>();
        var entry = OptionsOf(key, options);
        if (!IsCached(key))
        {
            return default;
        }

        // A value that is too large is not stored, and the old value must not stay in its place.
        return IsTooLarge(values, value)
            ? fusion.RemoveAsync(key, entry, cancellationToken)
            : fusion.SetAsync(key, values.Copy(value), entry, tags, cancellationToken);
    }

    /// <inheritdoc/>
    public override ValueTask RemoveAsync(string key, CancellationToken cancellationToken = default) =>
        fusion.RemoveAsync(key, token: cancellationToken);

    /// <inheritdoc/>
    public override ValueTask RemoveByTagAsync(string tag, CancellationToken cancellationToken = default) =>
        tag is "*" ? fusion.ClearAsync(token: cancellationToken) : fusion.RemoveByTagAsync(tag, token: cancellationToken);

    // FusionCache has no public way to ask for the default options of a key.
    [UnsafeAccessor(UnsafeAccessorKind.Constructor)]
    private static extern FusionCacheEntryOptionsProviderContext ContextOf(IFusionCache cache);

    private async ValueTask<MaybeValue<T>> TryGetCopyAsync<T>(string key, FusionCacheEntryOptions entry, CancellationToken cancel)
    {
        if (entry.SkipMemoryCacheRead)
        {
            return default;
        }

        // Change the options and restore them. They belong to this call alone, and duplicating them would make each hit slower.
        var skipsShared = entry.SkipDistributedCacheRead;
        var allowsStale = entry.AllowStaleOnReadOnly;
        entry.SkipDistributedCacheRead = true;
        entry.AllowStaleOnReadOnly = false;
        var copy = await fusion.TryGetAsync<T>(key, entry, cancel).ConfigureAwait(false);
        entry.SkipDistributedCacheRead = skipsShared;
        entry.AllowStaleOnReadOnly = allowsStale;
        return copy;
    }

    /// <summary>The work after a local miss: reads the shared cache, and else calls the factory if there is one.</summary>
    private Func<SharedFills.Fill, Task<(T Value, bool IsHit)>> FillOf<TState, T>(
        string key, TState state, Func<TState, CancellationToken, ValueTask<T>>? factory, FusionCacheEntryOptions entry,
        IEnumerable<string>? tags) => async fill =>
    {
        FillScope.IsActive = true;
        if (factory is null)
        {
            var found = await fusion.TryGetAsync<T>(key, entry, fill.Abandoned).ConfigureAwait(false);
            return (found.GetValueOrDefault()!, found.HasValue);
        }

        var value = await fusion.GetOrSetAsync<T>(key, CreateAsync, default, entry, tags, fill.Abandoned).ConfigureAwait(false);
        return (value, !fill.HasValue);

        async Task<T> CreateAsync(FusionCacheFactoryExecutionContext<T> context, CancellationToken cancel)
        {
            FillScope.IsActive = false; // What the factory itself writes is a change.
            var made = await factory(state, cancel).ConfigureAwait(false);

            // If all callers have left, a later fill may have stored a newer value.
            fill.Abandoned.ThrowIfCancellationRequested();
            fill.HasValue = true;
            var values = serializer.ValuesOf<T>();
            if (IsTooLarge(values, made))
            {
                context.Options.SetSkipDistributedCacheWrite(skip: true, skipBackplaneNotifications: true);
            }

            return values.Copy(made);
        }
    };

    private HybridCacheEntryFlags FlagsOf(HybridCacheEntryOptions? options) => options?.Flags ?? settings.Entry?.Flags ?? default;

    private FusionCacheEntryOptions OptionsOf(string key, HybridCacheEntryOptions? options)
    {
        var ofKey = fusion.DefaultEntryOptionsProvider?.GetEntryOptions(ContextOf(fusion), key, out _);
        var entry = (ofKey ?? fusion.DefaultEntryOptions).Duplicate();
        if ((options?.Expiration ?? settings.Entry?.Expiration) is { } expiration)
        {
            entry.Duration = expiration;
            entry.DistributedCacheDuration = null;
        }
        else if (entry.Duration == NoDuration)
        {
            entry.Duration = DefaultDuration;
        }

        if ((options?.LocalCacheExpiration ?? options?.Expiration ?? settings.Entry?.LocalCacheExpiration) is { } local)
        {
            entry.MemoryCacheDuration = local > options?.Expiration ? options.Expiration : local;
        }

        var flags = FlagsOf(options);
        entry.SkipMemoryCacheRead |= flags.HasFlag(HybridCacheEntryFlags.DisableLocalCacheRead);
        entry.SkipMemoryCacheWrite |= flags.HasFlag(HybridCacheEntryFlags.DisableLocalCacheWrite);
        entry.SkipDistributedCacheRead |= flags.HasFlag(HybridCacheEntryFlags.DisableDistributedCacheRead);
        entry.SkipDistributedCacheWrite |= flags.HasFlag(HybridCacheEntryFlags.DisableDistributedCacheWrite);
        entry.SkipBackplaneNotifications |= flags.HasFlag(HybridCacheEntryFlags.DisableDistributedCacheWrite);

        // SharedFills decides who waits for whom. But with fail-safe, FusionCache would return an expired copy instead of waiting.
        if (!entry.IsFailSafeEnabled && (entry.MemoryLockTimeout ?? entry.LockTimeout) == Timeout.InfiniteTimeSpan)
        {
            entry.MemoryLockTimeout = TimeSpan.Zero;
        }

        entry.ReThrowSerializationExceptions = false; // A record that can't be read is logged, and counts as a miss.
        return entry;
    }

    private bool IsCached(string key)
    {
        var isCached = !string.IsNullOrWhiteSpace(key) && !(key.Length > settings.MaxKeyLength);
        if (!isCached)
        {
            LogNotCached(logger, "its key is empty, or longer than MaximumKeyLength");
        }

        return isCached;
    }

    private bool IsTooLarge<T>(ValueCodec<T> values, T value)
    {
        var isTooLarge = settings.MaxPayloadBytes is { } most && value is not null && values.Write(value).Length > most;
        if (isTooLarge)
        {
            LogNotCached(logger, "its value is larger than MaximumPayloadBytes");
        }

        return isTooLarge;
    }

    [LoggerMessage(25, LogLevel.Error, "The hybrid cache does not store an entry: {Reason}.")]
    private static partial void LogNotCached(ILogger logger, string reason);
}
