using Flotilla.Raft;

namespace Flotilla.Node;

/// <summary>The pauses between the attempts of a poll, in milliseconds. Each is 1.5 times the previous one, up to the longest.</summary>
internal readonly record struct PollInterval(double FirstMs, double LongestMs)
{
    /// <summary>Pauses that all have the same length.</summary>
    public static PollInterval Every(double ms) => new(ms, ms);
}

/// <summary>Waits for a state that announces no change, such as the progress of an operation at another node.</summary>
internal static class Polling
{
    private const double Growth = 1.5;

    /// <summary>A task that never completes, and so ends no pause early.</summary>
    public static Task NoNews => Machine.Current.Delay(Timeout.Infinite);

    /// <summary>Repeats an attempt until its result is final or the deadline has passed, and returns the last result.</summary>
    /// <param name="attempt">Runs at least once, even if the deadline has already passed.</param>
    /// <param name="isFinal">Is called once for each result.</param>
    /// <param name="deadline">The time of the last attempt.</param>
    /// <param name="interval">The pauses between the attempts.</param>
    /// <param name="endsPause">Returns a task that ends the pause after a result early, or <see cref="NoNews"/>.</param>
    public static async Task<T> UntilAsync<T>(
        Func<Task<T>> attempt, Func<T, bool> isFinal, Instant deadline, PollInterval interval, Func<T, Task>? endsPause = null)
    {
        var pauseMs = interval.FirstMs;
        while (true)
        {
            var result = await attempt();
            var leftMs = deadline.MsSince(NodeClock.Now);
            if (isFinal(result) || leftMs <= 0)
            {
                return result;
            }

            var pause = TimeSpan.FromMilliseconds(Math.Ceiling(Math.Min(pauseMs, leftMs)));
            var earlyWake = endsPause?.Invoke(result) ?? NoNews;
            await earlyWake.Within(pause).Quietly(); // Waits for that task or the end of the pause, and throws no exception.
            pauseMs = Math.Min(pauseMs * Growth, interval.LongestMs);
        }
    }

    /// <summary>Waits until a condition holds. Returns false if it still does not hold at the deadline.</summary>
    public static Task<bool> UntilAsync(Func<bool> condition, Instant deadline, PollInterval interval) =>
        UntilAsync(() => Task.FromResult(condition()), static holds => holds, deadline, interval);
}
