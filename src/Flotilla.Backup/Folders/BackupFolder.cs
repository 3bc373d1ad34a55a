using System.Security.Cryptography;
using System.Text;
using Flotilla.Backup.Format;
using Flotilla.Backup.Stores;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Folders;

/// <summary>
/// A listing of the backups in a folder, used to name the next backup and to decide which ones may be deleted. A "chain" is a full backup
/// (step 0) with the incremental backups that build on it (steps 1, 2 and so on). A "series" is the chains of one cluster. No lock or
/// catalog is needed, because:
/// <list type="number">
/// <item>A backup depends only on earlier steps of its own chain.</item>
/// <item>A chain is deleted only as a whole, and only if enough backups of later chains are complete. So a running backup that loses
/// its base is older than all backups that are kept.</item>
/// <item>The last step of a chain is deleted first, so an interruption leaves only backups that can be restored.</item>
/// </list>
/// </summary>
internal sealed class BackupFolder(IStore store, IReadOnlyList<(BackupName Name, long Bytes)> backups)
{
    /// <summary>The backups with their sizes, oldest first.</summary>
    public IReadOnlyList<(BackupName Name, long Bytes)> Backups => backups;

    /// <summary>The names of the backups, the oldest first.</summary>
    public IEnumerable<BackupName> Names => backups.Select(static backup => backup.Name);

    /// <summary>A hash of the folder's path, as 16 hexadecimal digits. The cluster remembers the folder by this ID.</summary>
    public string Id => Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(store.PathOf(""))))[..16];

    /// <summary>Lists a folder. Files with other names are never touched.</summary>
    public static async Task<BackupFolder> ListAsync(IStore store, CancellationToken stop)
    {
        var files = await store.ListAsync(stop);
        var backups = files.Select(static file => (Name: BackupName.Parse(file.Name)!, file.Bytes))
            .Where(static file => file.Name is not null)
            .OrderBy(static file => file.Name.Chain).ThenBy(static file => file.Name.Text, StringComparer.Ordinal);
        return new(store, [.. backups]);
    }

    /// <summary>Whether an error says that a backup is damaged, missing or unreadable, rather than that its store is unavailable.</summary>
    public static bool IsDamage(Exception problem) =>
        problem is BackupDamagedException or IOException or StoreException { Kind: FailureKind.Permanent };

    /// <summary>The message of an error, preceded by the file's path if a file is damaged.</summary>
    public static string Describe(Exception problem) =>
        problem is BackupDamagedException { File.Path: var path } ? $"{path}: {problem.Message}" : problem.Message;

    /// <summary>
    /// The newest backup. Refuses to choose between the backups of several clusters, because the newer cluster may be the empty replacement
    /// of a lost one.
    /// </summary>
    public BackupName Newest() => Names.Reverse().DistinctBy(static name => name.Series, StringComparer.Ordinal).ToList() switch
    {
        [] => throw new FileNotFoundException($"there is no backup in {store.PathOf("")}"),
        [var only] => only,
        var several => throw new StoreException(
            $"{store.PathOf("")} has backups of {several.Count} clusters, so name a file. The newest of each:"
                + string.Concat(several.Select(name => $"\n  {store.PathOf(name.Text)}")),
            FailureKind.Usage),
    };

    /// <summary>
    /// Names the next backup of a series, and opens the backup that it will build on. If the current chain has reached
    /// <paramref name="longestChain"/> backups or is damaged, the next backup is a full one, and the base is null.
    /// </summary>
    public async Task<(BackupName Name, StoredBackup? Base)> NextAsync(
        string series, string id, int longestChain, Action<string> warn, CancellationToken stop)
    {
        if (Names.LastOrDefault(name => name.Series == series) is { } last && last.Step + 1 < longestChain)
        {
            StoredBackup? baseBackup = null;
            try
            {
                baseBackup = await StoredBackup.OpenAsync(store, last.Text, stop);
                await baseBackup.CheckIndexAsync(stop);
                return (BackupName.Of(last.Chain, last.Step + 1, id, series), baseBackup);
            }
            catch (Exception problem) when (IsDamage(problem))
            {
                baseBackup?.Dispose();
                warn($"this is a full backup, since the last one can't be used: {Describe(problem)}");
            }
        }

        var highestChain = Names.LastOrDefault()?.Chain ?? 0;
        return (BackupName.Of(highestChain + 1, step: 0, id, series), Base: null);
    }

    /// <summary>Whether the folder has a backup and all earlier backups of its chain, which a restore needs too.</summary>
    public bool IsWhole(BackupName backup)
    {
        // A backup with step N needs the N steps from 0 to N - 1.
        var earlierSteps = Names.Where(name => name.Series == backup.Series && name.Chain == backup.Chain && name.Step < backup.Step)
            .DistinctBy(static name => name.Step);
        return Names.Contains(backup) && earlierSteps.Count() == backup.Step;
    }

    /// <summary>The chains of a series, keyed by chain number. The chains and their backups are ordered newest first.</summary>
    public List<IGrouping<int, BackupName>> ChainsOf(string series) =>
        [.. Names.Where(name => name.Series == series).Reverse().GroupBy(static name => name.Chain)];
}
