namespace Flotilla.Cli.Rebuild;

/// <summary>Ends a copy from Redis, or of a collection.</summary>
/// <param name="message">The reason, for people.</param>
/// <param name="exitCode">The exit code of the command.</param>
internal sealed class CopyException(string message, int exitCode = ExitCode.Failed) : Exception(message)
{
    /// <summary>The exit code of the command.</summary>
    public int Exit { get; } = exitCode;

    /// <summary>Whether the cause is a restart of Redis, which invalidates its cursors.</summary>
    public bool IsRestart { get; init; }
}
