using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Options;

namespace Flotilla.Extensions;

/// <summary>
/// Keeps showing this thread the settings that it has read first, until it is disposed of. The binder reads one setting after another, so
/// without a pin, options that are bound during a change would get some old and some new values.
/// </summary>
/// <param name="outerPins">How many pins this thread had before.</param>
internal readonly ref struct PinnedSettings(int outerPins) : IDisposable
{
    [ThreadStatic]
    private static int _pins;

    [ThreadStatic]
    private static Dictionary<IConfigurationProvider, StoredSettings>? _pinned;

    /// <summary>Pins the settings of all providers for this thread.</summary>
    public static PinnedSettings Begin() => new(_pins++);

    /// <summary>The settings of a provider that this thread must see, given the provider's latest ones.</summary>
    public static StoredSettings Of(IConfigurationProvider provider, StoredSettings latest)
    {
        if (_pins == 0)
        {
            return latest;
        }

        _pinned ??= [];
        _pinned.TryAdd(provider, latest);
        return _pinned[provider];
    }

    /// <inheritdoc/>
    public void Dispose() => ReturnTo(outerPins);

    private static void ReturnTo(int pins)
    {
        _pins = pins;
        if (pins == 0)
        {
            _pinned = null;
        }
    }
}

/// <summary>An <see cref="IOptionsSnapshot{T}"/> that binds its options to one state of the live settings.</summary>
internal sealed class PinnedOptionsSnapshot<T>(IOptionsFactory<T> factory) : OptionsManager<T>(factory)
    where T : class
{
    /// <inheritdoc/>
    public override T Get(string? name)
    {
        using var pin = PinnedSettings.Begin();
        return base.Get(name);
    }
}

/// <summary>An <see cref="IOptionsMonitor{T}"/> that binds its options to one state of the live settings.</summary>
internal sealed class PinnedOptionsMonitor<T>(
    IOptionsFactory<T> factory, IEnumerable<IOptionsChangeTokenSource<T>> sources, IOptionsMonitorCache<T> cache)
    : OptionsMonitor<T>(factory, sources, cache)
    where T : class
{
    /// <inheritdoc/>
    public override T Get(string? name)
    {
        using var pin = PinnedSettings.Begin();
        return base.Get(name);
    }
}
