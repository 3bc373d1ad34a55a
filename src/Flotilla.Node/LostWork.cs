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
        TaskScheduler.UnobservedTaskException += Tell;
    }

    /// <inheritdoc/>
    public void Dispose() => TaskScheduler.UnobservedTaskException -= Tell;

    private void Tell(object? sender, UnobservedTaskExceptionEventArgs e)
    {
        if (e.Exception.InnerExceptions.Any(static one =>
            !Obstacles.MayPass(one)
            && one is not ObjectDisposedException // The process is exiting, or a connection is closing.
            && one.StackTrace?.Contains($"at {nameof(Flotilla)}.", StringComparison.Ordinal) == true))
        {
            _log.WorkIsLost(e.Exception);
        }
    }
}
