using Flotilla.Client;

namespace Flotilla.Extensions;

/// <summary>Limits how often each kind of event gets into the log, however many calls meet it. Thread-safe.</summary>
/// <param name="time">The clock.</param>
/// <param name="perMinute">The most lines of one kind in a minute.</param>
internal sealed class LogThrottle(TimeProvider time, int perMinute = 1)
{
    private readonly Dictionary<string, (long Began, int Lines)> _minutes = new(StringComparer.Ordinal);

    /// <summary>Whether to log this failure.</summary>
    public bool Admits(Exception failure) => Admits((failure as FlotillaException)?.Code ?? failure.GetType().Name);

    /// <summary>Whether to log an event of this kind.</summary>
    public bool Admits(string kind)
    {
        lock (_minutes)
        {
            if (!_minutes.TryGetValue(kind, out var minute) || time.GetElapsedTime(minute.Began) >= TimeSpan.FromMinutes(1))
            {
                minute = (time.GetTimestamp(), 0);
            }

            _minutes[kind] = (minute.Began, minute.Lines + 1);
            return minute.Lines < perMinute;
        }
    }
}
