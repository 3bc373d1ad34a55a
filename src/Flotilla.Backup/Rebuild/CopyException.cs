namespace Flotilla.Backup.Rebuild;

/// <summary>A failure that stops <c>copy-redis</c>, or the rebuilding of collections in a restore.</summary>
/// <param name="message">The reason, for people.</param>
/// <param name="kind">Whether a later attempt may succeed.</param>
internal sealed class CopyException(string message, FailureKind kind = FailureKind.Permanent) : Exception(message)
{
    /// <summary>Whether a later attempt may succeed.</summary>
    public FailureKind Kind { get; } = kind;

    /// <summary>Whether the cause is a restart of Redis, which invalidates its cursors.</summary>
    public bool IsRestart { get; init; }

    /// <summary>Whether <c>copy-redis --follow</c> can recover by connecting to Redis again and comparing all keys.</summary>
    public bool IsRecoverable { get; init; }
}
