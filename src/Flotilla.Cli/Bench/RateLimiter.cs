namespace Flotilla.Cli.Bench;

/// <summary>
/// Says when requests are due at a fixed rate, however long earlier requests take. A latency from that moment includes the wait
/// for a free client. Without a rate, slow answers delay the next requests and so hide a pause ("coordinated omission", Gil
/// Tene). Thread-safe.
/// </summary>
/// <param name="perSecond">Requests a second.</param>
/// <param name="time">The clock.</param>
internal sealed class RateLimiter(double perSecond, TimeProvider time)
{
    private const int MicrosecondsPerMillisecond = 1000;
    private readonly long _start = time.Microseconds();
    private long _nextNumber;

    /// <summary>Waits until the next request is due.</summary>
    /// <returns>When the request was due, in microseconds.</returns>
    public async ValueTask<long> NextAsync(CancellationToken stop)
    {
        // Requests are numbered from 0, and request n is due n intervals after the start.
        var number = Interlocked.Increment(ref _nextNumber) - 1;
        var intervalMicroseconds = 1_000_000 / perSecond;
        var due = _start + (long)(number * intervalMicroseconds);

        // Timers count in milliseconds and may fire one late. Send slightly early, so that this does not count as latency.
        var milliseconds = ((due - time.Microseconds()) / MicrosecondsPerMillisecond) - 1;
        if (milliseconds > 0)
        {
            await Task.Delay(TimeSpan.FromMilliseconds(milliseconds), time, stop);
        }

        return Math.Min(due, time.Microseconds());
    }

    /// <summary>Skips overdue requests, for example those that piled up while the code was being compiled.</summary>
    public void SkipOverdue()
    {
        var dueByNow = (long)((time.Microseconds() - _start) * perSecond / 1_000_000);

        // Raise the next number to dueByNow, unless other threads have already advanced it that far.
        var taken = Volatile.Read(ref _nextNumber);
        while (taken < dueByNow)
        {
            var seen = Interlocked.CompareExchange(ref _nextNumber, dueByNow, taken);
            if (seen == taken)
            {
                return;
            }

            taken = seen;
        }
    }
}

/// <summary>Converts clock readings to microseconds.</summary>
internal static class Clocks
{
    /// <summary>Microseconds of the monotonic clock, which all processes of a machine share.</summary>
    public static long Microseconds(this TimeProvider time) => (long)(time.GetTimestamp() * (1_000_000.0 / time.TimestampFrequency));
}
