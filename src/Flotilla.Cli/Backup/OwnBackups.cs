using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Backup;

/// <summary>
/// Tells the backups of a cluster from those of a copy of its disks, which has the same series. A cluster learns the id of each backup
/// before the file exists. Clocks decide only about files that are older than all that it remembers.
/// </summary>
/// <param name="last">What the cluster remembers.</param>
/// <param name="nowMs">When it said so, by the clock of this machine.</param>
internal sealed class OwnBackups(LastBackupDocument last, long nowMs)
{
    /// <summary>The cluster's series; null before its first backup into a folder.</summary>
    public string? Series => last.Series;

    /// <summary>Whether this cluster has begun a backup.</summary>
    public bool Has(BackupName name)
    {
        var ids = last.Begun?.Ids ?? [];
        if (ids.Contains(name.Id, StringComparer.Ordinal))
        {
            return true;
        }

        // The names have the time of this machine, and the record has that of a node.
        var aheadMs = Math.Max(0, (nowMs - last.AtMs - last.AgeMs) ?? 0);
        var knownSinceMs = (last.Begun?.SinceMs ?? last.AtMs ?? 0) + aheadMs;
        if (ids.Count >= BegunBackupsDocument.MaxIds)
        {
            knownSinceMs = Math.Max(knownSinceMs, BackupName.BegunMsOf(ids[0]));
        }

        return name.Series == Series && name.Begun.ToUnixTimeMilliseconds() <= knownSinceMs;
    }
}
