namespace Flotilla.Backup;

/// <summary>Receives the progress and the messages of a backup or a restore. The library itself prints nothing.</summary>
internal interface IReporter
{
    /// <summary>Receives a message for the operator. May be called from any thread.</summary>
    void Report(Notice notice);

    /// <summary>Observes a long step until it ends. Must not throw if the step fails, because the caller awaits the step itself.</summary>
    /// <param name="step">The running step.</param>
    /// <param name="progress">Returns the step's current progress. May be called at any time, from any thread.</param>
    Task FollowAsync(Task step, Func<Progress> progress);

    /// <summary>Reports a <see cref="Notice.Warning"/>.</summary>
    void Warn(string text) => Report(new Notice.Warning(text));
}
