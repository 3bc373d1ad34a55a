namespace Flotilla.Backup.Rebuild;

/// <summary>Ends a copy from Redis, or of a collection.</summary>
/// <param name="message">The reason, for people.</param>
/// <param name="kind">Whether a later attempt may succeed.</param>
internal sealed class CopyException(string message, FailureKind kind = FailureKind.Permanent) : Exception(message)
{
    /// <summary>Whether a later attempt may succeed.</summary>
    public FailureKind Kind { get; } = kind;

    /// <summary>Whether the cause is a restart of Redis, which invalidates its cursors.</summary>
    public bool IsRestart { get; init; }
}
