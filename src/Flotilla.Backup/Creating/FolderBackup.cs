using System.Security.Cryptography;
using Flotilla.Backup.Folders;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Stores;

namespace Flotilla.Backup.Creating;

/// <summary>
/// Adds one backup to a folder, and deletes the backups that it replaces. A "chain" is a full backup with the incremental backups that
/// build on it. A "series" is the chains of one cluster: several clusters may share a folder, and each builds on and deletes only the
/// backups of its own series.
/// </summary>
/// <param name="store">The folder.</param>
/// <param name="ownBackups">The backups that the cluster has begun.</param>
/// <param name="id">The <see cref="BackupName.Id"/> of the new backup.</param>
/// <param name="reporter">Receives warnings, and learns what was stored and deleted.</param>
/// <param name="stop">Cancels the work.</param>
internal sealed class FolderBackup(IStore store, OwnBackups ownBackups, string id, IReporter reporter, CancellationToken stop)
{
    /// <summary>The name of the new backup; null until it is stored and verified.</summary>
    private BackupName? _newBackup;

    /// <summary>The series of the new backup if it differs from the one that the cluster has recorded; otherwise null.</summary>
    public string? NewSeries => _newBackup?.Series == ownBackups.Series ? null : _newBackup?.Series;

    /// <summary>Writes the backup, and verifies it.</summary>
    /// <param name="run">Fetches the records.</param>
    /// <param name="folder">
    /// The listing of the folder. It must have been read before the cluster's record of its backups. Otherwise a backup that began in
    /// between would appear to be foreign.
    /// </param>
    /// <param name="longestChain">The maximum number of backups in a chain; 1 for a full backup.</param>
    public Task<BackupSummary> AddAsync(BackupRun run, BackupFolder folder, int longestChain)
    {
        var series = ownBackups.Series;
        if (folder.Names.LastOrDefault(name => name.Series == series && !ownBackups.Has(name)) is { } foreign)
        {
            reporter.Warn(
                $"this cluster has no record of {store.PathOf(foreign.Text)}, perhaps because a cluster was cloned from disk images. "
                    + "This backup begins a new series of backups, and --keep deletes none of the earlier ones");
            series = null;
        }

        return AddToSeriesAsync(run, folder, series ?? RandomNumberGenerator.GetHexString(16, lowercase: true), longestChain);
    }

    /// <summary>
    /// Deletes the chains that the newest <paramref name="keep"/> backups do not need. Call it after a backup was added. A failure is only
    /// a warning, because the new backup is still valid.
    /// </summary>
    public async Task PruneAsync(BackupRun run, int keep, int longestChain)
    {
        var newBackup = _newBackup!;
        try
        {
            var folder = await BackupFolder.ListAsync(store, stop);
            var deleted = 0;
            foreach (var chain in await UnneededChainsAsync(run, folder, keep, longestChain))
            {
                deleted += await DeleteAsync(chain);
            }

            if (deleted > 0)
            {
                reporter.Report(new Notice.OlderBackupsDeleted(deleted));
            }

            await store.DeleteUnfinishedAsync(IsSuperseded, stop);
        }
        catch (Exception problem) when (problem is StoreException or IOException or UnauthorizedAccessException)
        {
            reporter.Warn($"the backup is complete, but --keep has not finished: {problem.Message}");
        }

        // The new backup supersedes these unfinished ones. If one of them is still running, it will fail.
        bool IsSuperseded(string file) =>
            BackupName.Parse(file) is { } name && ownBackups.Has(name)
            && (name.Chain, name.Step).CompareTo((newBackup.Chain, newBackup.Step)) <= 0;
    }

    /// <summary>Writes and verifies a backup. A damaged incremental backup is replaced by a full one; a damaged full one throws.</summary>
    private async Task<BackupSummary> AddToSeriesAsync(BackupRun run, BackupFolder folder, string series, int longestChain)
    {
        var next = await folder.NextAsync(series, id, longestChain, reporter.Warn, stop);
        using var baseBackup = next.Base;
        var summary = await run.WriteToFolderAsync(store, next.Name.Text, baseBackup);
        var check = await run.CheckAsync(store, next.Name.Text);
        if (check.Damage is not { } damage)
        {
            _newBackup = next.Name;
            reporter.Report(new Notice.BackupStored(summary.File));
            return check.Summary!; // Only the verification has read the unchanged values, so only its summary is complete.
        }

        await DeleteAsync([next.Name]);
        if (baseBackup is null)
        {
            throw BackupRun.FailedCheck(damage);
        }

        reporter.Warn($"this is a full backup, since the incremental one could not be restored: {damage}");
        return await AddToSeriesAsync(run, folder, series, longestChain: 1);
    }

    // Returns the chains to delete, oldest first. Counts restorable backups from the newest chain backwards until there are `keep` of them;
    // all chains before that point are unneeded.
    //
    // A damaged chain does not count towards --keep. Verifying every kept chain would take too long. So this verifies the oldest kept
    // chain, which replaces the deleted ones, and any chain that is shorter than usual, because a backup that finds damage starts a new
    // chain.
    private async Task<IEnumerable<IEnumerable<BackupName>>> UnneededChainsAsync(
        BackupRun run, BackupFolder folder, int keep, int longestChain)
    {
        var newBackup = _newBackup!;
        var chains = folder.ChainsOf(newBackup.Series);
        var kept = 0;
        foreach (var chain in chains)
        {
            // A chain's Key is its number. A chain may be deleted only if it is older than both this chain and the new backup, and if all
            // its backups are the cluster's own.
            var olderChains = chains.FindAll(other => other.Key < Math.Min(chain.Key, newBackup.Chain) && other.All(IsOwn));
            var restorable = chain.Where(name => IsOwn(name) && folder.IsWhole(name)).ToList();
            if (olderChains.Count == 0 || restorable.Count == 0)
            {
                continue;
            }

            // Verifying the chain's newest backup also verifies all backups that it builds on.
            var newest = restorable[0];

            var isOldestKept = kept + restorable.Count >= keep;
            var needsCheck = chain.Key != newBackup.Chain && (isOldestKept || restorable.Count < longestChain);
            if (needsCheck && await run.CheckAsync(store, newest.Text) is { Damage: { } damage })
            {
                reporter.Warn($"--keep does not count {newest.Text} and the backups that it builds on: {damage}");
            }
            else if (isOldestKept)
            {
                return olderChains.AsEnumerable().Reverse();
            }
            else
            {
                kept += restorable.Count;
            }
        }

        return [];

        bool IsOwn(BackupName name) => name == newBackup || ownBackups.Has(name);
    }

    // Returns the number of deleted backups. The list begins with the newest. Stops at a backup that can't be deleted, because that backup
    // needs the older ones to remain restorable.
    private async Task<int> DeleteAsync(IEnumerable<BackupName> chain)
    {
        var deleted = 0;
        try
        {
            foreach (var name in chain)
            {
                await store.DeleteAsync(name.Text, stop);
                deleted++;
            }
        }
        catch (Exception problem)
            when (problem is StoreException { Kind: FailureKind.Permanent } or IOException or UnauthorizedAccessException)
        {
            reporter.Warn($"a backup that is no longer needed could not be deleted: {problem.Message}");
        }

        return deleted;
    }
}
