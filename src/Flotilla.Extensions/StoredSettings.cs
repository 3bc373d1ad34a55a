using Flotilla.Client;
using Microsoft.Extensions.Configuration;

namespace Flotilla.Extensions;

/// <summary>The settings under a prefix, as they were at one moment. Only a <see cref="Copy"/> is ever changed.</summary>
internal sealed class StoredSettings : ConfigurationProvider
{
    private readonly Dictionary<string, string> _recordKeys = new(StringComparer.OrdinalIgnoreCase);

    private StoredSettings()
    {
    }

    /// <summary>No settings.</summary>
    public static StoredSettings None { get; } = new();

    /// <summary>Makes settings of the records under a prefix.</summary>
    /// <exception cref="InvalidDataException">A record can't be a setting.</exception>
    public static StoredSettings Of(IEnumerable<FlotillaRecord> records, string prefix)
    {
        var settings = new StoredSettings();
        foreach (var record in records)
        {
            var key = record.Key.ToString();
            var settingName = key[prefix.Length..].Replace('/', ':').TrimStart(':');
            settings.Add(settingName, key, record.PlainValue().ToString());
        }

        return settings;
    }

    /// <summary>A copy of the values, which the application may change through its configuration.</summary>
    public StoredSettings Copy() => new() { Data = new Dictionary<string, string?>(Data, StringComparer.OrdinalIgnoreCase) };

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
