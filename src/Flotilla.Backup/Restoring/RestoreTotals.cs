using Flotilla.Backup.Reading;
using Flotilla.Backup.Transport;

namespace Flotilla.Backup.Restoring;

/// <summary>What a restore has written and left out, counted when it has finished or stopped writing records.</summary>
internal sealed record RestoreTotals
{
    /// <summary>The backup, with the number of records that were selected.</summary>
    public required BackupSummary Backup { get; init; }

    /// <summary>The number of records that were stored.</summary>
    public required long Restored { get; init; }

    /// <summary>The number of records that were left out because they had expired.</summary>
    public required long Expired { get; init; }

    /// <summary>The number of records that were left out because the cluster would refuse them.</summary>
    public required long Skipped { get; init; }

    /// <summary>The number of puts that were repeated because their outcome was unknown.</summary>
    public required long Repeated { get; init; }

    /// <summary>The number of idempotency keys that were stored.</summary>
    public required long IdempotencyKeys { get; init; }

    /// <summary>The number of idempotency keys that were left out because their shard is in a mode that keeps none.</summary>
    public required long IdempotencyKeysLeftOut { get; init; }

    /// <summary>Whether all idempotency keys were skipped, because records were skipped or the user lacks the permission.</summary>
    public required bool HasSkippedIdempotencyKeys { get; init; }

    /// <summary>The failure that has stopped the writing; null if there was none.</summary>
    public required LoadFailure? Failure { get; init; }

    /// <summary>How long the writing took.</summary>
    public required TimeSpan Duration { get; init; }

    /// <summary>Whether each selected record was stored, had expired, or was skipped on purpose.</summary>
    public bool IsFinished => Failure is null && Restored + Expired + Skipped == Backup.Records;

    /// <summary>Whether records or idempotency keys were skipped because the cluster would refuse them.</summary>
    public bool HasSkipped => Skipped > 0 || HasSkippedIdempotencyKeys;
}
