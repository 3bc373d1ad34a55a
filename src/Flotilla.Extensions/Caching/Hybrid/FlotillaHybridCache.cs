using System.Runtime.CompilerServices;
using System.Text;
using Flotilla.Client;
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
    IFusionCache fusion, FusionSetup setup, HybridSettings settings, CacheMetrics metrics, ILogger logger) : HybridCache
{
    /// <summary>Marks that no duration was chosen: FusionCache's default of 30 s plus one tick, to tell it from a chosen 30 s.</summary>
    public static readonly TimeSpan NoDuration = TimeSpan.FromSeconds(30) + TimeSpan.FromTicks(1);

    private static readonly TimeSpan DefaultDuration = TimeSpan.FromMinutes(5);

    private readonly EntrySerializer _serializer = setup.Serializer!;
    private readonly SharedFills _fills = setup.Fills;
    private readonly LogThrottle _throttle = new(TimeProvider.System);

    /// <inheritdoc/>
    public override ValueTask<T> GetOrCreateAsync<TState, T>(
        string key, TState state, Func<TState, CancellationToken, ValueTask<T>> factory, HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null, CancellationToken cancellationToken = default) => GetOrCreateAsync(
        key, (state, factory), static (call, _, cancel) => call.factory(call.state, cancel), options, tags, cancellationToken);

    /// <inheritdoc/>
    public override async ValueTask<T> GetOrCreateAsync<TState, T>(
        string key, TState state, Func<TState, HybridCacheEntryContext, CancellationToken, ValueTask<T>> factory,
        HybridCacheEntryOptions? options = null, IEnumerable<string>? tags = null, CancellationToken cancellationToken = default)
    {
        cancellationToken.ThrowIfCancellationRequested();
        var flags = FlagsOf(options);
        var hasFactory = !flags.HasFlag(HybridCacheEntryFlags.DisableUnderlyingData);
        if (!IsCacheableKey(key))
        {
            return hasFactory ? await factory(state, new(options), cancellationToken).ConfigureAwait(false) : default!;
        }

        var codec = _serializer.ValuesOf<T>();
        var entryOptions = OptionsOf(key, options);
        var copy = await TryGetCopyAsync<T>(key, entryOptions, cancellationToken).ConfigureAwait(false);
        if (copy.HasValue && entryOptions.EagerRefreshThreshold is null)
        {
            metrics.CountRead(isHit: true);
            return codec.CopyCached(copy.Value);
        }

        // If there is a local copy, FusionCache is called only so that it can start an eager refresh. Such a call must not join a running
        // fill, whose value may be older than the copy.
        var fill = FillOf(key, state, hasFactory ? factory : null, options, entryOptions, tags);
        var (value, isHit) = copy.HasValue
            ? await fill(new SharedFills.Fill(canBeCancelled: false)).Observed().WaitAsync(cancellationToken).ConfigureAwait(false)
            : await _fills.JoinAsync(key, flags, fill, cancellationToken).ConfigureAwait(false);
        metrics.CountRead(isHit || copy.HasValue);
        return codec.CopyCached(value);
    }

    /// <inheritdoc/>
    public override async ValueTask SetAsync<T>(
        string key, T value, HybridCacheEntryOptions? options = null, IEnumerable<string>? tags = null,
        CancellationToken cancellationToken = default)
    {
        var codec = _serializer.ValuesOf<T>();
        var entryOptions = OptionsOf(key, options);
        if (!IsCacheableKey(key))
        {
            return;
        }

        var isTooLarge = IsTooLarge(codec, value);
        var copy = isTooLarge ? value : codec.Copy(value);
        await _fills.OutdateAsync(key).WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        // A value that is too large is not stored, and the old value must not stay in its place.
        var writing = isTooLarge
            ? fusion.RemoveAsync(key, entryOptions, cancellationToken)
            : fusion.SetAsync(key, copy, entryOptions, tags, cancellationToken);
        await writing.ConfigureAwait(false);
    }

    /// <inheritdoc/>
    public override async ValueTask RemoveAsync(string key, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(key);
        if (FitsIntoRecord(key))
        {
            await _fills.OutdateAsync(key).WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            await InvalidateAsync(DefaultOptionsOf(key), options => fusion.RemoveAsync(key, options, cancellationToken))
                .ConfigureAwait(false);
        }
    }

    /// <inheritdoc/>
    public override ValueTask RemoveByTagAsync(string tag, CancellationToken cancellationToken = default) => tag switch
    {
        null => default,
        "*" => InvalidateAsync(setup.TagOptions!, options => fusion.ClearAsync(allowFailSafe: true, options, cancellationToken)),
        _ => InvalidateAsync(setup.TagOptions!, options => fusion.RemoveByTagAsync(tag, options, cancellationToken)),
    };

    /// <summary>
    /// Runs a removal, and throws if the cluster refuses it or is full. A removal that meets an outage is queued, so that failure is
    /// thrown only if the application has asked for it.
    /// </summary>
    private static async ValueTask InvalidateAsync(FusionCacheEntryOptions defaults, Func<FusionCacheEntryOptions, ValueTask> remove)
    {
        var options = defaults.Duplicate();
        options.ReThrowDistributedCacheExceptions = true;
        try
        {
            await remove(options).ConfigureAwait(false);
        }
        catch (Exception failure) when (!defaults.ReThrowDistributedCacheExceptions && IsQueued(failure))
        {
            return;
        }

        // FusionCache wraps the failure. After a timeout of its own, the write goes on in the background.
        static bool IsQueued(Exception? failure) => failure switch
        {
            FlotillaException { Outcome: not CallOutcome.Failed, Exhausted: ExhaustedResource.None } or SyntheticTimeoutException => true,
            _ => failure is FusionCacheDistributedCacheException && IsQueued(failure.InnerException),
        };
    }

    // FusionCache has no public way to ask for the default options of a key.
    [UnsafeAccessor(UnsafeAccessorKind.Constructor)]
    private static extern FusionCacheEntryOptionsProviderContext ContextOf(IFusionCache cache);

    private async ValueTask<MaybeValue<T>> TryGetCopyAsync<T>(string key, FusionCacheEntryOptions entryOptions, CancellationToken cancel)
    {
        if (entryOptions.SkipMemoryCacheRead)
        {
            return default;
        }

        // Change the options and restore them. They belong to this call alone, and duplicating them would make each hit slower.
        var skipsShared = entryOptions.SkipDistributedCacheRead;
        var allowsStale = entryOptions.AllowStaleOnReadOnly;
        entryOptions.SkipDistributedCacheRead = true;
        entryOptions.AllowStaleOnReadOnly = false;
        var copy = await fusion.TryGetAsync<T>(key, entryOptions, cancel).ConfigureAwait(false);
        entryOptions.SkipDistributedCacheRead = skipsShared;
        entryOptions.AllowStaleOnReadOnly = allowsStale;
        return copy;
    }

    /// <summary>The work after a local miss: reads the shared cache, and else calls the factory if there is one.</summary>
    private Func<SharedFills.Fill, Task<(T Value, bool IsHit)>> FillOf<TState, T>(
        string key, TState state, Func<TState, HybridCacheEntryContext, CancellationToken, ValueTask<T>>? factory,
        HybridCacheEntryOptions? options, FusionCacheEntryOptions entryOptions, IEnumerable<string>? tags) => async fill =>
    {
        FillScope.IsActive = true;
        if (factory is null)
        {
            var found = await fusion.TryGetAsync<T>(key, entryOptions, fill.Abandoned).ConfigureAwait(false);
            return (found.GetValueOrDefault()!, found.HasValue);
        }

        var value = await fusion.GetOrSetAsync<T>(key, CreateAsync, default, entryOptions, tags, fill.Abandoned).ConfigureAwait(false);
        return (value, IsHit: !fill.HasValue); // The fill has a value only if the factory has run.

        async Task<T> CreateAsync(FusionCacheFactoryExecutionContext<T> context, CancellationToken cancel)
        {
            FillScope.IsActive = false; // Cache writes that the factory makes itself are not part of the fill.
            fill.IsOutdated = false; // The factory sees all changes that were made before it begins.
            var choices = new HybridCacheEntryContext(options);
            var revision = choices.Revision;
            var created = await factory(state, choices, cancel).ConfigureAwait(false);

            // If all callers have left, a later fill may have stored a newer value.
            fill.Abandoned.ThrowIfCancellationRequested();
            var isOutdated = !_fills.NoteValue(fill);
            if (choices.Revision != revision)
            {
                context.Options = OptionsOf(key, OptionsChosenIn(choices));
            }

            context.Options.SkipMemoryCacheWrite |= isOutdated;
            var codec = _serializer.ValuesOf<T>();
            if (isOutdated || IsTooLarge(codec, created))
            {
                context.Options.SetSkipDistributedCacheWrite(skip: true, skipBackplaneNotifications: true);
            }

            return codec.Copy(created);
        }
    };

    // As in Microsoft's implementation, a factory that changes anything also replaces the default flags.
    private static HybridCacheEntryOptions OptionsChosenIn(HybridCacheEntryContext context) => new()
    {
        Expiration = context.Expiration,
        LocalCacheExpiration = context.LocalCacheExpiration,
        LocalSize = context.LocalSize,
        Flags = context.Flags ?? HybridCacheEntryFlags.None,
    };

    private FusionCacheEntryOptions DefaultOptionsOf(string key) =>
        fusion.DefaultEntryOptionsProvider?.GetEntryOptions(ContextOf(fusion), key, out _) ?? fusion.DefaultEntryOptions;

    private HybridCacheEntryFlags FlagsOf(HybridCacheEntryOptions? options) => options?.Flags ?? settings.Entry?.Flags ?? default;

    private FusionCacheEntryOptions OptionsOf(string key, HybridCacheEntryOptions? options)
    {
        if (options?.LocalSize < 0)
        {
            throw new ArgumentException($"LocalSize is {options.LocalSize}, but must not be negative.", nameof(options));
        }

        var entryOptions = DefaultOptionsOf(key).Duplicate();
        entryOptions.Size = options?.LocalSize ?? settings.Entry?.LocalSize ?? entryOptions.Size;
        if ((options?.Expiration ?? settings.Entry?.Expiration) is { } expiration)
        {
            entryOptions.Duration = expiration;
            entryOptions.DistributedCacheDuration = null;
        }
        else if (entryOptions.Duration == NoDuration)
        {
            entryOptions.Duration = DefaultDuration;
        }

        if ((options?.LocalCacheExpiration ?? options?.Expiration ?? settings.Entry?.LocalCacheExpiration) is { } local)
        {
            var outlivesEntry = local > options?.Expiration;
            entryOptions.MemoryCacheDuration = outlivesEntry ? options!.Expiration : local;
        }

        var flags = FlagsOf(options);
        entryOptions.SkipMemoryCacheRead |= flags.HasFlag(HybridCacheEntryFlags.DisableLocalCacheRead);
        entryOptions.SkipMemoryCacheWrite |= flags.HasFlag(HybridCacheEntryFlags.DisableLocalCacheWrite);
        entryOptions.SkipDistributedCacheRead |= flags.HasFlag(HybridCacheEntryFlags.DisableDistributedCacheRead);
        entryOptions.SkipDistributedCacheWrite |= flags.HasFlag(HybridCacheEntryFlags.DisableDistributedCacheWrite);
        entryOptions.SkipBackplaneNotifications |= flags.HasFlag(HybridCacheEntryFlags.DisableDistributedCacheWrite);

        // SharedFills already makes concurrent callers wait for one factory, so they need not wait for FusionCache's lock too. With
        // fail-safe the wait must stay, because FusionCache returns an expired copy to a caller that does not get the lock.
        if (!entryOptions.IsFailSafeEnabled && (entryOptions.MemoryLockTimeout ?? entryOptions.LockTimeout) == Timeout.InfiniteTimeSpan)
        {
            entryOptions.MemoryLockTimeout = TimeSpan.Zero;
        }

        entryOptions.ReThrowSerializationExceptions = false; // A record that can't be read is logged, and counts as a miss.
        return entryOptions;
    }

    private bool IsCacheableKey(string key)
    {
        var isTooLong = key?.Length > settings.MaxKeyLength;
        var isCached = !string.IsNullOrWhiteSpace(key) && !isTooLong && FitsIntoRecord(key);
        if (!isCached && _throttle.Admits("key"))
        {
            LogNotCached(logger, "its key is empty, is not valid Unicode, or is longer than MaximumKeyLength or the key of a record");
        }

        return isCached;
    }

    // No other process could invalidate the copy of an entry without a record. UTF-8 would give all unpaired surrogates the same bytes.
    private bool FitsIntoRecord(string key)
    {
        var hasSurrogates = key.AsSpan().ContainsAnyInRange('\uD800', '\uDFFF');
        var isValid = !hasSurrogates || Encoding.UTF8.GetString(Encoding.UTF8.GetBytes(key)) == key;
        return isValid && Encoding.UTF8.GetByteCount(key) <= setup.MaxKeyBytes;
    }

    private bool IsTooLarge<T>(ValueCodec<T> codec, T value)
    {
        var isTooLarge = settings.MaxPayloadBytes is { } maxBytes && value is not null && codec.Write(value).Length > maxBytes;
        if (isTooLarge && _throttle.Admits("value"))
        {
            LogNotCached(logger, "its value is larger than MaximumPayloadBytes");
        }

        return isTooLarge;
    }

    [LoggerMessage(25, LogLevel.Error, "The hybrid cache does not store an entry. This is logged once a minute: {Reason}.")]
    private static partial void LogNotCached(ILogger logger, string reason);
}
