using System.Globalization;

namespace Flotilla.Backup;

/// <summary>Formats durations for messages.</summary>
internal static class Durations
{
    /// <summary>Formats a duration in the largest unit that fits, as the flags accept it: <c>500ms</c>, <c>10s</c>, <c>5m</c>.</summary>
    public static string Show(TimeSpan time) => time.TotalMilliseconds switch
    {
        < 1000 => string.Create(CultureInfo.InvariantCulture, $"{time.TotalMilliseconds:0.###}ms"),
        < 60_000 => string.Create(CultureInfo.InvariantCulture, $"{time.TotalSeconds:0.###}s"),
        < 3_600_000 => string.Create(CultureInfo.InvariantCulture, $"{time.TotalMinutes:0.#}m"),
        _ => string.Create(CultureInfo.InvariantCulture, $"{time.TotalHours:0.#}h"),
    };
}
