using Flotilla.Client;

namespace Flotilla.Backup.Restoring;

/// <summary>The reason why one of the <see cref="RestoreChecks"/> has failed.</summary>
internal closed record RestoreRefusal
{
    /// <summary>The backup has no record with the selected prefix or in the selected database.</summary>
    public sealed record NothingSelected(string File) : RestoreRefusal;

    /// <summary>The cluster already has records where the restore would write, such as the one with this key.</summary>
    public sealed record DestinationNotEmpty(byte[] Key) : RestoreRefusal;

    /// <summary>The cluster has refused or has not answered a request that a check needs.</summary>
    public sealed record RequestFailed(CallOutcome Outcome, CallError? Error) : RestoreRefusal;

    /// <summary>The cluster's format level is too low for the backup's users or quotas.</summary>
    public sealed record FormatLevelTooLow(string Explanation) : RestoreRefusal;

    /// <summary>The operator has not confirmed the users and quotas.</summary>
    public sealed record UsersNotConfirmed : RestoreRefusal;

    /// <summary>The records do not fit on the disks of a majority of some shard's nodes.</summary>
    public sealed record NotEnoughSpace : RestoreRefusal;

    /// <summary>The cluster would refuse some of the selected records. Each was reported as a <see cref="Notice.RecordRefused"/>.</summary>
    public sealed record RecordsRefused(long Count, long Selected) : RestoreRefusal;

    /// <summary>The cluster would accept all records, but the user lacks the permission to restore the idempotency keys.</summary>
    public sealed record IdempotencyKeysRefused : RestoreRefusal;
}
