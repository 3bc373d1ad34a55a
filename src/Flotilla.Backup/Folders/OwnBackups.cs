using Flotilla.Contracts.Http;

namespace Flotilla.Backup.Folders;

/// <summary>Distinguishes a cluster's backups from those of a clone that was made from its disks, and so has the same series.</summary>
/// <remarks>
/// <list type="number">
/// <item>A cluster learns the ID of each backup before the file exists, and remembers the newest IDs of each folder.</item>
/// <item>A cluster continues its series in a folder only if all files of that series there are its own. So a file that it remembers (the
/// witness) proves that it also owns the earlier files, whose IDs it may have forgotten.</item>
/// <item>A file that a clone wrote while the witness was being written has escaped that check. But such a file is too recent for the
/// cluster to have forgotten its ID, so it is still recognized as foreign.</item>
/// <item>Earlier releases report no IDs. Their files count as the cluster's own if they are no newer than the last backup that such a
/// release recorded.</item>
/// </list>
/// </remarks>
internal sealed class OwnBackups
{
    private readonly IReadOnlyList<BegunBackupDocument> _remembered;
    private readonly BackupName? _witness;
    private readonly long _forgottenUntilMs;
    private readonly long _withoutIdsUntilMs;

    /// <param name="last">What the cluster remembers.</param>
    /// <param name="listed">The backups in the folder, the oldest first.</param>
    /// <param name="nowMs">When the cluster answered, by the clock of this machine.</param>
    public OwnBackups(LastBackupDocument last, IEnumerable<BackupName> listed, long nowMs)
    {
        Series = last.Series;
        _remembered = last.Begun?.Backups ?? [];
        _witness = listed.FirstOrDefault(name => name.Series == Series && RecordOf(name)?.Folder is not null);
        if (_witness is not null)
        {
            var folder = RecordOf(_witness)!.Folder;
            _forgottenUntilMs = BackupName.BegunMsOf(_remembered.First(backup => backup.Folder == folder).Id);
        }

        // File names use this machine's clock, while the cluster's record uses a node's clock.
        var aheadMs = Math.Max(0, (nowMs - last.AtMs - last.AgeMs) ?? 0);
        _withoutIdsUntilMs = (last.Begun?.SinceMs ?? last.AtMs ?? 0) + aheadMs;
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
        var isWitnessed = _witness is not null && (name.Chain, name.Step).CompareTo((_witness.Chain, _witness.Step)) < 0;
        var isForgotten = isWitnessed && begunMs <= _forgottenUntilMs;
        return name.Series == Series && (isForgotten || begunMs <= _withoutIdsUntilMs);
    }

    private BegunBackupDocument? RecordOf(BackupName name) => _remembered.FirstOrDefault(backup => backup.Id == name.Id);
}
