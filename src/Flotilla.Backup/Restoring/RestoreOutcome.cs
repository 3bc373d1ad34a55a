using Flotilla.Backup.Transport;
using Flotilla.Client;

namespace Flotilla.Backup.Restoring;

/// <summary>How a restore has ended.</summary>
internal closed record RestoreOutcome
{
    /// <summary>The restore has written everything that was selected.</summary>
    public sealed record Complete : RestoreOutcome;

    /// <summary>The restore has written everything except the refused records or idempotency keys that it was told to skip.</summary>
    public sealed record CompleteWithoutRefused : RestoreOutcome;

    /// <summary>One of the <see cref="RestoreChecks"/> has failed, so nothing was written.</summary>
    public sealed record Refused(RestoreRefusal Reason) : RestoreOutcome;

    /// <summary>The request to renew the cluster's versions has failed, so no record was written.</summary>
    public sealed record RenewalFailed(CallOutcome Outcome, CallError? Error) : RestoreOutcome;

    /// <summary>The restore was cancelled while it wrote the records. Some records may be stored.</summary>
    public sealed record Interrupted : RestoreOutcome;

    /// <summary>The cluster or the backup's store has failed while the restore wrote the records. Some records may be stored.</summary>
    public sealed record WriteFailed(LoadFailure Failure) : RestoreOutcome;

    /// <summary>The backup was damaged or deleted between its verification and the end of the restore.</summary>
    /// <param name="File">The backup's path.</param>
    /// <param name="Problem">What is wrong with the backup now.</param>
    /// <param name="Restored">The number of records that were stored before the problem was found.</param>
    public sealed record BackupChanged(string File, string Problem, long Restored) : RestoreOutcome;

    /// <summary>A request that restores users or quotas has failed. Any selected records were restored before.</summary>
    public sealed record UsersFailed(CallOutcome Outcome, CallError? Error) : RestoreOutcome;
}
