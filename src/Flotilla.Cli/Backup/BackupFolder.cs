using Flotilla.Cli.Backup.Format;
using Flotilla.Cli.Backup.Stores;
using Flotilla.Cli.Flags;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli.Backup;

/// <summary>
/// The backups in a folder at one moment: which one comes next, and which may go. It needs no lock and no catalogue, because:
/// <list type="number">
/// <item>A backup needs only earlier steps of its own chain.</item>
/// <item>A chain is deleted only as a whole, and only if enough backups of later chains are complete. So a backup that still runs and
/// loses its base is older than all that are kept.</item>
/// <item>The last step goes first, so an interruption leaves only backups that can be restored.</item>
/// </list>
/// </summary>
internal sealed class BackupFolder(IStore store, IReadOnlyList<(BackupName Name, long Bytes)> backups)
{
    /// <summary>The oldest first.</summary>
    public IReadOnlyList<(BackupName Name, long Bytes)> Backups => backups;

    private IEnumerable<BackupName> Names => backups.Select(static backup => backup.Name);

    /// <summary>Lists a folder. Files with other names are never touched.</summary>
    public static async Task<BackupFolder> ListAsync(IStore store, CancellationToken stop) => new(store,
    [
        .. (await store.ListAsync(stop)).Select(static file => (Name: BackupName.Parse(file.Name)!, file.Bytes))
            .Where(static file => file.Name is not null)
            .OrderBy(static file => file.Name.Chain).ThenBy(static file => file.Name.Text, StringComparer.Ordinal),
    ]);

    /// <summary>The newest backup. It never chooses between clusters: the newer one may be the empty successor of a lost one.</summary>
    public BackupName Newest() => Names.Reverse().DistinctBy(static name => name.Series, StringComparer.Ordinal).ToList() switch
    {
        [] => throw new FileNotFoundException($"there is no backup in {store.PathOf("")}"),
        [var only] => only,
        var several => throw new UsageException(
            $"{store.PathOf("")} has backups of {several.Count} clusters, so name a file. The newest of each:"
                + string.Concat(several.Select(name => $"\n  {store.PathOf(name.Text)}"))),
    };

    /// <summary>Names the next backup of a series, and opens its base. It has none if the chain is long enough, or not sound.</summary>
    public async Task<(BackupName Name, StoredBackup? Base)> NextAsync(
        string series, DateTimeOffset now, int longestChain, Action<string> warn, CancellationToken stop)
    {
        if (Names.LastOrDefault(name => name.Series == series) is { } last && last.Step + 1 < longestChain)
        {
            StoredBackup? earlier = null;
            try
            {
                earlier = await StoredBackup.OpenAsync(store, last.Text, stop);
                await earlier.CheckIndexAsync(stop);
                return (BackupName.New(last.Chain, last.Step + 1, now, series), earlier);
            }
            catch (Exception problem) when (problem is BackupDamagedException or IOException or StoreException { Exit: ExitCode.Failed })
            {
                earlier?.Dispose();
                var file = problem is BackupDamagedException { File.Path: var path } ? $"{path}: " : "";
                warn($"this is a full backup, since the last one can't be used: {file}{problem.Message}");
            }
        }

        return (BackupName.New((Names.LastOrDefault()?.Chain ?? 0) + 1, 0, now, series), null);
    }

    /// <summary>Whether a backup and each step before it are listed.</summary>
    public bool IsWhole(BackupName backup) => Names.Contains(backup)
        && Names.Where(name => (name.Series, name.Chain) == (backup.Series, backup.Chain) && name.Step < backup.Step)
            .DistinctBy(static name => name.Step).Count() == backup.Step;

    /// <summary>Deletes the backups of a series that neither a new one nor the newest ones need. Returns their number.</summary>
    public async Task<int> PruneAsync(BackupName made, int keep, Func<Task> verify, CancellationToken stop)
    {
        var newestFirst = Names.Where(name => name.Series == made.Series).Reverse().ToList();
        var kept = newestFirst.Where(IsWhole).Take(keep).ToList();
        var old = kept.Count < keep ? [] : newestFirst.FindAll(name => name.Chain < Math.Min(kept[^1].Chain, made.Chain));
        if (old.Count > 0)
        {
            await verify(); // A store may accept a file and lose it.
        }

        foreach (var name in old)
        {
            await store.DeleteAsync(name.Text, stop);
        }

        // If such a backup still runs, it fails. This one has taken its place. A first backup that was killed has a series of its own.
        await store.DeleteUnfinishedAsync(
            text => BackupName.Parse(text) is { } name && (name.Series == made.Series || Names.All(other => other.Series != name.Series))
                && (name.Chain, name.Step).CompareTo((made.Chain, made.Step)) <= 0,
            stop);
        return old.Count;
    }
}
