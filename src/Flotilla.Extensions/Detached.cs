namespace Flotilla.Extensions;

/// <summary>Runs asynchronous work on the thread pool, away from the caller's thread.</summary>
internal static class Detached
{
    /// <summary>
    /// Starts work that outlives its caller. It does not keep the caller's request or trace alive. The work handles its own failures.
    /// </summary>
    public static void Start(Func<Task> work)
    {
        using (ExecutionContext.SuppressFlow())
        {
            _ = Task.Run(work);
        }
    }

    /// <summary>For a task whose caller may stop waiting: a later failure is not reported as an unobserved exception.</summary>
    public static T Observed<T>(this T task)
        where T : Task
    {
        _ = task.ContinueWith(
            static failed => failed.Exception, CancellationToken.None, TaskContinuationOptions.OnlyOnFaulted, TaskScheduler.Default);
        return task;
    }

    /// <summary>Blocks until the work has ended, for the synchronous methods of interfaces. The work never needs this thread.</summary>
    public static T Wait<T>(Func<Task<T>> work) => Task.Run(work).GetAwaiter().GetResult();

    /// <inheritdoc cref="Wait{T}"/>
    public static void Wait(Func<Task> work) => Task.Run(work).GetAwaiter().GetResult();
}
