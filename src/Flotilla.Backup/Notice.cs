using Flotilla.Backup.Restoring;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;

namespace Flotilla.Backup;

/// <summary>Something that the operator should learn while a backup or a restore continues.</summary>
internal closed record Notice
{
    /// <summary>A problem that does not stop the work, as a sentence for the operator.</summary>
    public sealed record Warning(string Text) : Notice;

    /// <summary>A new backup has been added to a folder, and has passed its verification.</summary>
    public sealed record BackupStored(string File) : Notice;

    /// <summary>The retention limit (<c>--keep</c>) has caused older backups to be deleted.</summary>
    public sealed record OlderBackupsDeleted(int Count) : Notice;

    /// <summary>A restore's checks have found a record that the cluster would refuse. The key is the one that it would get there.</summary>
    public sealed record RecordRefused(byte[] Key, string Reason) : Notice;

    /// <summary>The backup has idempotency keys, but only a user who may write all keys can restore them.</summary>
    public sealed record IdempotencyKeysRefused : Notice;

    /// <summary>A quota of the cluster may fill up during the restore.</summary>
    public sealed record QuotaTooSmall(QuotaDocument Quota) : Notice;

    /// <summary>A restore copies records of another cluster under a new prefix, and leaves renewing the versions to the operator.</summary>
    /// <param name="Above">The value for <c>flotilla renew-versions --above</c>.</param>
    public sealed record VersionsNotRenewed(uint Above) : Notice;

    /// <summary>A problem that a restore has met while writing, such as an unavailable cluster or a refused collection.</summary>
    public sealed record RestoreProblem(string Text) : Notice;

    /// <summary>A restore has dealt with the jobs and job IDs of a queue that are newer than the backup.</summary>
    /// <param name="Queue">The queue.</param>
    /// <param name="Kept">The jobs that remain as they were.</param>
    /// <param name="DeadLetters">The jobs that became dead letters, because restored jobs enqueue them again.</param>
    /// <param name="Ids">The IDs that were deleted, so that their jobs can be enqueued again.</param>
    public sealed record QueueRolledBack(QueueKeys Queue, int Kept, int DeadLetters, int Ids) : Notice;

    /// <summary>A restore has finished or stopped writing records.</summary>
    public sealed record RecordsWritten(RestoreTotals Totals) : Notice;

    /// <summary>A restore has written this many users and quotas.</summary>
    public sealed record UsersRestored(int Users, int Quotas) : Notice;

    /// <summary>The backup has quotas, but only its records were restored.</summary>
    public sealed record QuotasNotRestored : Notice;
}
