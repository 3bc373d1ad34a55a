using Flotilla.Backup.Format;
using Flotilla.Backup.Reading;
using Flotilla.Topology.Access;

namespace Flotilla.Backup.Restoring;

/// <summary>A backup that has been read completely and found intact, with what that pass has learned about the selected records.</summary>
/// <param name="File">The open backup.</param>
/// <param name="Summary">The backup's origin, and the number and the digest of the selected records.</param>
/// <param name="Cover">Which image of a shard provides the records of each slot.</param>
/// <param name="Extremes">The largest sizes and the latest expiry among the selected records.</param>
/// <param name="ModeEpoch">The mode epoch that a renewal must exceed to get above the versions of the records.</param>
/// <param name="Access">The users and quotas in their stored form.</param>
internal sealed record VerifiedBackup(
    StoredBackup File, BackupSummary Summary, SlotCover Cover, RecordExtremes Extremes, uint ModeEpoch, AccessPages Access);
