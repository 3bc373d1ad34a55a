using Flotilla.Contracts.Http;

namespace Flotilla.Backup.Folders;

/// <summary>
/// Decides whether a backup in a folder was made by this cluster, so that <c>--keep</c> never deletes another cluster's backups. The series
/// in the file's name is not enough, because a cluster that was cloned from disk images has the same series as its original.
/// </summary>
/// <remarks>
/// A backup is the cluster's own in three cases:
/// <list type="number">
/// <item>The cluster remembers the backup's ID. Each ID is registered before its file exists, but the cluster keeps only the newest IDs of
/// each folder.</item>
/// <item>The cluster has forgotten the ID, but it remembers a later backup in the folder, called the witness. The cluster would have begun
/// a new series instead of writing the witness if any earlier file had been foreign. A clone may have written a file at the same time as
/// the witness, so this rule applies only to files that are no newer than the folder's oldest remembered ID.</item>
/// <item>An earlier release made the backup, and registered no ID. This is assumed for files that are no newer than the last backup that
/// such a release recorded.</item>
/// </list>
/// </remarks>
internal sealed class OwnBackups
{
    private readonly IReadOnlyList<BegunBackupDocument> _remembered;

    /// <summary>The oldest backup in the folder whose ID the cluster remembers as complete; null if there is none.</summary>
    private readonly BackupName? _witness;

    /// <summary>The cluster may have forgotten the IDs of backups in this folder that began up to this time.</summary>
    private readonly long _forgottenUntilMs;

    /// <summary>Backups that began up to this time may come from a release that registered no IDs.</summary>
    private readonly long _withoutIdsUntilMs;

    /// <param name="last">The cluster's record of its backups.</param>
    /// <param name="listed">The backups in the folder, the oldest first.</param>
    public OwnBackups(LastBackupDocument last, IEnumerable<BackupName> listed)
    {
        Series = last.Series;
        _remembered = last.Begun?.Backups ?? [];

        // The cluster records a backup's folder only when the backup is complete.
        _witness = listed.FirstOrDefault(name => name.Series == Series && RecordOf(name)?.Folder is not null);
        if (_witness is not null)
        {
            var folder = RecordOf(_witness)!.Folder;
            _forgottenUntilMs = BackupName.BegunMsOf(_remembered.First(backup => backup.Folder == folder).Id);
        }

        _withoutIdsUntilMs = last.Begun?.SinceMs ?? last.AtMs ?? 0;
    }

    /// <summary>The cluster's series; null before its first backup into a folder.</summary>
    public string? Series { get; }

    /// <summary>Whether this cluster began the given backup.</summary>
    public bool Has(BackupName name)
    {
        if (RecordOf(name) is not null)
        {
            return true;
        }

        var begunMs = name.Begun.ToUnixTimeMilliseconds();
        var isBeforeWitness = _witness is not null && (name.Chain, name.Step).CompareTo((_witness.Chain, _witness.Step)) < 0;
        var isForgotten = isBeforeWitness && begunMs <= _forgottenUntilMs;
        return name.Series == Series && (isForgotten || begunMs <= _withoutIdsUntilMs);
    }

    private BegunBackupDocument? RecordOf(BackupName name) => _remembered.FirstOrDefault(backup => backup.Id == name.Id);
}
