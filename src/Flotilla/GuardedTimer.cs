namespace Flotilla;

/// <summary>
/// A timer whose callback cannot crash the process. .NET terminates a process when a timer callback throws, and the process may be an
/// application that uses the client. A periodic timer continues after a failure.
/// </summary>
internal sealed class GuardedTimer : IDisposable
{
    private readonly ITimer _timer;

    /// <summary>Creates a timer that is not set. Without a clock it uses this machine's.</summary>
    public GuardedTimer(Action work, TimeProvider? time = null)
    {
        // The timer outlives its creator's call, and must not keep that caller's request or trace alive.
        using (ExecutionContext.SuppressFlow())
        {
            _timer = (time ?? TimeProvider.System).CreateTimer(Run, work, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        }
    }

    /// <summary>Sets the next call and the period, in milliseconds; <see cref="Timeout.Infinite"/> for none.</summary>
    public void Change(int dueMs, int periodMs) => _timer.Change(TimeSpan.FromMilliseconds(dueMs), TimeSpan.FromMilliseconds(periodMs));

    /// <inheritdoc/>
    public void Dispose() => _timer.Dispose();

    private static void Run(object? work)
    {
        try
        {
            ((Action)work!)();
        }
        catch (Exception)
        {
            // Whoever waits for the timer's work has a deadline of its own, and reports that.
        }
    }
}
