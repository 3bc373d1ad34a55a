namespace Flotilla.Backup;

/// <summary>Classifies a failure by what the operator must do about it. The command line derives its exit code from the kind.</summary>
internal enum FailureKind
{
    /// <summary>A request was refused, or data is damaged. Another attempt fails too until the cause is fixed.</summary>
    Permanent,

    /// <summary>A server has not responded for too long. A later attempt may succeed.</summary>
    Unavailable,

    /// <summary>An argument or a setting is invalid.</summary>
    Usage,
}
