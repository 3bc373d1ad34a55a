using System.Runtime.CompilerServices;

namespace Flotilla.Machines;

/// <summary>
/// Helpers for awaiting tasks. The framework's equivalents use the system's timers. They also continue on the system's thread pool if the
/// task was created with <see cref="TaskCreationOptions.RunContinuationsAsynchronously"/>, which would escape the simulator.
/// These helpers use the timers of <see cref="Machine.Current"/>, and let it choose where the waiting code continues.
/// </summary>
public static class Waits
{
    /// <summary>Waits for a task, for a time at most.</summary>
    /// <exception cref="TimeoutException">The time is over.</exception>
    public static Task Within(this Task task, TimeSpan time, CancellationToken cancellation = default) =>
        Machine.Current.Follow(task).WaitAsync(Machine.RoundedUp(time), Machine.Current, cancellation);

    /// <inheritdoc cref="Within(Task, TimeSpan, CancellationToken)"/>
    public static async Task<T> Within<T>(this Task<T> task, TimeSpan time, CancellationToken cancellation = default)
    {
        await ((Task)task).Within(time, cancellation);
        return await task;
    }

    /// <summary>Waits for a task until the token is cancelled.</summary>
    public static Task Until(this Task task, CancellationToken cancellation) => task.Within(Timeout.InfiniteTimeSpan, cancellation);

    /// <inheritdoc cref="Until(Task, CancellationToken)"/>
    public static Task<T> Until<T>(this Task<T> task, CancellationToken cancellation) =>
        task.Within(Timeout.InfiniteTimeSpan, cancellation);

    /// <summary>Waits for the end of a task, and throws nothing.</summary>
    public static ConfiguredTaskAwaitable Quietly(this Task task) =>
        task.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);

    /// <summary>Completes when one of the tasks has ended in any way.</summary>
    public static Task Any(params IEnumerable<Task> tasks) => Task.WhenAny(tasks.Select(Machine.Current.Follow));

    /// <summary>Completes when all tasks have.</summary>
    public static Task All(params IEnumerable<Task> tasks) => Task.WhenAll(tasks.Select(Machine.Current.Follow));

    /// <summary>The results of the tasks, in the order in which they end.</summary>
    public static async IAsyncEnumerable<T> Each<T>(IEnumerable<Task<T>> tasks)
    {
        var pending = tasks.ToList();
        while (pending.Count > 0)
        {
            await Any(pending);
            var ended = pending.Find(static task => task.IsCompleted)!;
            pending.Remove(ended);
            yield return await ended;
        }
    }
}
