using Flotilla.Client;
using Microsoft.Extensions.Configuration;

namespace Flotilla.Extensions;

/// <summary>The settings under a prefix, as one read has found them. Immutable.</summary>
internal sealed class StoredSettings : ConfigurationProvider
{
    private readonly Dictionary<string, string> _recordKeys = new(StringComparer.OrdinalIgnoreCase);

    private StoredSettings()
    {
    }

    /// <summary>No settings.</summary>
    public static StoredSettings None { get; } = new();

    /// <summary>A copy of the values, by the names of their settings.</summary>
    public Dictionary<string, string?> Values => new(Data, StringComparer.OrdinalIgnoreCase);

    /// <summary>Reads all records of a prefix.</summary>
    /// <exception cref="InvalidDataException">A record can't be a setting.</exception>
    public static async Task<StoredSettings> ReadAsync(FlotillaDatabase database, string prefix, CancellationToken cancel)
    {
        var settings = new StoredSettings();
        await foreach (var record in database.ScanAsync(prefix, cancel))
        {
            var key = record.Key.ToString();
            var settingName = key[prefix.Length..].Replace('/', ':').TrimStart(':');
            settings.Add(settingName, key, record.PlainValue().ToString());
        }

        return settings;
    }

    /// <summary>The key of a setting's record; null if there is none.</summary>
    public string? RecordOf(string name) => _recordKeys.GetValueOrDefault(name);

    /// <summary>The names of the settings that were added, changed or deleted since an earlier read.</summary>
    public HashSet<string> ChangesSince(StoredSettings earlier) => Data.Keys.Concat(earlier.Data.Keys)
        .Where(name => !TryGet(name, out var now) || !earlier.TryGet(name, out var before) || now != before)
        .ToHashSet(StringComparer.OrdinalIgnoreCase);

    private void Add(string name, string key, string value)
    {
        if (!Data.TryAdd(name, value) && Data[name] != value)
        {
            throw new InvalidDataException($"The records {_recordKeys[name]} and {key} are both the setting {name}. Delete one of them.");
        }

        _recordKeys[name] = key;
    }
}
