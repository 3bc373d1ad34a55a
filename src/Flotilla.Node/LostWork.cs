using Microsoft.Extensions.Logging;

namespace Flotilla.Node;

/// <summary>
/// Logs bugs in tasks that nobody awaits, until it is disposed of. .NET would drop these exceptions. Transient failures are not logged
/// here, because whoever started the task retries, or its caller has a deadline.
/// </summary>
public sealed class LostWork : IDisposable
{
    private readonly ILogger _log;

    /// <summary>Begins to log.</summary>
    public LostWork(ILogger log)
    {
        _log = log;
        TaskScheduler.UnobservedTaskException += OnUnobservedException;
    }

    /// <inheritdoc/>
    public void Dispose() => TaskScheduler.UnobservedTaskException -= OnUnobservedException;

    private static bool IsOwnBug(Exception failure)
    {
        // An ObjectDisposedException only means that the process is exiting, or that a connection is closing.
        if (Obstacles.MayPass(failure) || failure is ObjectDisposedException)
        {
            return false;
        }

        // Libraries have unobserved tasks too, so only exceptions that passed through Flotilla's code count.
        return failure.StackTrace?.Contains($"at {nameof(Flotilla)}.", StringComparison.Ordinal) == true;
    }

    private void OnUnobservedException(object? sender, UnobservedTaskExceptionEventArgs e)
    {
        if (e.Exception.InnerExceptions.Any(IsOwnBug))
        {
            _log.WorkIsLost(e.Exception);
        }
    }
}
