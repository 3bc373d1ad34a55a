using Flotilla.Backup.Reading;
using Flotilla.Client;
using Flotilla.Contracts.Http;

namespace Flotilla.Backup.Restoring;

/// <summary>What a restore writes, and how.</summary>
internal sealed record RestoreOptions
{
    /// <summary>Whether the restore writes records, users, or both.</summary>
    public RestoreScope Scope { get; init; } = RestoreScope.Records;

    /// <summary>The records to restore, and the keys that they get. The default is all records, under their own keys.</summary>
    public Selection Selection { get; init; }

    /// <summary>Whether the cluster may already have records where the restore writes. Those with the same keys are overwritten.</summary>
    public bool Overwrites { get; init; }

    /// <summary>Whether records that the cluster can't accept are left out. Otherwise one such record prevents the restore.</summary>
    public bool SkipsRefused { get; init; }

    /// <summary>The number of batches that are sent concurrently.</summary>
    public required int Workers { get; init; }

    /// <summary>How long the cluster may be unavailable before the restore stops.</summary>
    public required TimeSpan GiveUpAfter { get; init; }

    /// <summary>
    /// Makes the restore's clock follow the cluster's time. The restore calls it once the backup has passed its checks, which need no
    /// cluster, and reads no time of day before. Null if the clock is known to be right, as in the simulator.
    /// </summary>
    public Func<CancellationToken, ValueTask<DocumentResult<TimeDocument>>>? StartClock { get; init; }

    /// <summary>Asks the operator whether the backup's users and quotas should be restored. The default declines.</summary>
    public Func<BackedUpUsers, BackupSummary, Task<bool>> ConfirmUsers { get; init; } = static (_, _) => Task.FromResult(false);
}

/// <summary>The parts of a backup that a restore writes. Quotas are always restored together with the users.</summary>
internal enum RestoreScope
{
    /// <summary>Only the records, with their idempotency keys.</summary>
    Records,

    /// <summary>First the records, and then the users and quotas.</summary>
    RecordsAndUsers,

    /// <summary>Only the users and quotas.</summary>
    Users,
}
