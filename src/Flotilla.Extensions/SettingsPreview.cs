using Microsoft.Extensions.Configuration;

namespace Flotilla.Extensions;

/// <summary>
/// Makes a provider show other settings to this thread alone, until it is disposed of. So options can be bound to new settings before the
/// application sees them.
/// </summary>
internal sealed class SettingsPreview : IDisposable
{
    [ThreadStatic]
    private static SettingsPreview? _current;

    private readonly IConfigurationProvider _provider;
    private readonly SettingsPreview? _outer = _current;

    public SettingsPreview(IConfigurationProvider provider, StoredSettings settings)
    {
        _provider = provider;
        Settings = settings;
        Show(this);
    }

    /// <summary>The settings that this thread sees.</summary>
    public StoredSettings Settings { get; }

    /// <summary>The names that this thread has looked up, also those without a value.</summary>
    public HashSet<string> NamesRead { get; } = new(StringComparer.OrdinalIgnoreCase);

    /// <summary>The preview of a provider on this thread; null if there is none.</summary>
    public static SettingsPreview? Of(IConfigurationProvider provider) => _current?._provider == provider ? _current : null;

    /// <inheritdoc/>
    public void Dispose() => Show(_outer);

    private static void Show(SettingsPreview? preview) => _current = preview;
}
