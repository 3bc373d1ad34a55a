using System.Runtime.CompilerServices;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Logging;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// <c>HybridCache</c> on a FusionCache, with the rules of Microsoft's implementation. FusionCache's own adapter keeps FusionCache's rules:
/// callers share one object, and the defaults are others. Thread-safe.
/// </summary>
internal sealed partial class FlotillaHybridCache(IFusionCache fusion, EntrySerializer serializer, HybridSettings settings, ILogger logger)
    : HybridCache
{
    /// <summary>FusionCache's default duration and one tick, by which it differs from 30 s that the application has chosen.</summary>
    public static readonly TimeSpan NoDuration = TimeSpan.FromSeconds(30) + TimeSpan.FromTicks(1);

    private static readonly TimeSpan DefaultDuration = TimeSpan.FromMinutes(5);

    /// <inheritdoc/>
    public override async ValueTask<T> GetOrCreateAsync<TState, T>(
        string key, TState state, Func<TState, CancellationToken, ValueTask<T>> factory, HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null, CancellationToken cancellationToken = default)
    {
        var hasFactory = !FlagsOf(options).HasFlag(HybridCacheEntryFlags.DisableUnderlyingData);
        if (!IsCached(key))
        {
            return hasFactory ? await factory(state, cancellationToken).ConfigureAwait(false) : default!;
        }

        var (values, entry) = (serializer.ValuesOf<T>(), OptionsOf(key, options));
        var cached = hasFactory
            ? await fusion.GetOrSetAsync<T>(key, CreateAsync, default, entry, tags, cancellationToken).ConfigureAwait(false)
            : await fusion.GetOrDefaultAsync<T>(key, default, entry, cancellationToken).ConfigureAwait(false);
        return values.CopyCached(cached!);

        async Task<T> CreateAsync(FusionCacheFactoryExecutionContext<T> context, CancellationToken cancel)
        {
            var value = await factory(state, cancel).ConfigureAwait(false);
            if (IsTooLarge(values, value))
            {
                context.Options.SetSkipDistributedCacheWrite(skip: true, skipBackplaneNotifications: true);
            }

            return values.Copy(value);
        }
    }

    /// <inheritdoc/>
    public override ValueTask SetAsync<T>(
        string key, T value, HybridCacheEntryOptions? options = null, IEnumerable<string>? tags = null,
        CancellationToken cancellationToken = default)
    {
        var (values, entry) = (serializer.ValuesOf<T>(), OptionsOf(key, options));
        return !IsCached(key) ? default
            : IsTooLarge(values, value) ? fusion.RemoveAsync(key, entry, cancellationToken)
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

    private HybridCacheEntryFlags FlagsOf(HybridCacheEntryOptions? options) => options?.Flags ?? settings.Entry?.Flags ?? default;

    private FusionCacheEntryOptions OptionsOf(string key, HybridCacheEntryOptions? options)
    {
        var ofKey = fusion.DefaultEntryOptionsProvider?.GetEntryOptions(ContextOf(fusion), key, out _);
        var entry = (ofKey ?? fusion.DefaultEntryOptions).Duplicate();
        if ((options?.Expiration ?? settings.Entry?.Expiration) is { } expiration)
        {
            (entry.Duration, entry.DistributedCacheDuration) = (expiration, null);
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
