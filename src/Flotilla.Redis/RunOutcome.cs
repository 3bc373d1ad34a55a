namespace Flotilla.Redis;

/// <summary>How the run of one command has ended.</summary>
internal enum RunOutcome
{
    /// <summary>The command has a reply, which may be an error.</summary>
    Done,

    /// <summary>The command has run, but its reply is longer than allowed.</summary>
    TooLong,

    /// <summary>The command has changed nothing, and must run again once its records have been read from the disk.</summary>
    NotFetched,
}

/// <summary>
/// Aborts a command without any effect, because it has exceeded a limit or needs a page that is on disk. Using an exception lets commands
/// be written as if all data were in memory. Throwing it costs about as much as the disk read that follows.
/// </summary>
/// <param name="error">The reply, for <see cref="DataRun.FailAtLimit"/>; null for <see cref="RunOutcome.NotFetched"/>.</param>
internal sealed class CommandInterruptedException(string? error) : Exception(error)
{
    public string? Error { get; } = error;
}
