namespace Flotilla.Contracts.Http;

/// <summary>The last complete backup of a cluster. The times and the size are null if no backup has been recorded.</summary>
/// <param name="AtMs">The time at which the backup was recorded, by the nodes' clocks, in milliseconds since the Unix epoch.</param>
/// <param name="AgeMs">The age of the backup in milliseconds, by the time that most nodes agree on.</param>
/// <param name="Bytes">The size of the backup in bytes.</param>
public sealed record LastBackupDocument(long? AtMs, long? AgeMs, long? Bytes)
{
    /// <summary>Gets the document for a cluster that has no recorded backup.</summary>
    public static LastBackupDocument None { get; } = new(null, null, null);

    /// <summary>
    /// Gets the random ID that marks this cluster's files in a backup folder. Unlike the cluster ID, it is not inherited by a cluster that
    /// replaces this one.
    /// </summary>
    public string? Series { get; init; }

    /// <summary>Gets the most recent backups that were started on this cluster; null if none has been recorded.</summary>
    public BegunBackupsDocument? Begun { get; init; }
}

/// <summary>
/// The most recent backups that were started on a cluster. This list tells a cluster from its clones: a cluster that was cloned from disk
/// images has the same <see cref="LastBackupDocument.Series"/>, but lacks the IDs of the backups that were started after the cloning.
/// </summary>
/// <param name="Backups">The backups, oldest first.</param>
/// <param name="SinceMs">When the last backup without an id was recorded, in milliseconds since the Unix epoch; 0 for never.</param>
public sealed record BegunBackupsDocument(IReadOnlyList<BegunBackupDocument> Backups, long SinceMs)
{
    /// <summary>The maximum number of backups that a cluster remembers.</summary>
    public const int MaxBackups = 50;

    /// <summary>
    /// Returns a copy with the given backup. A new ID is added; for a known ID, only the folder is set. If the list then exceeds
    /// <c>MaxBackups</c>, the oldest backup of the folder with the most backups is dropped.
    /// </summary>
    public BegunBackupsDocument With(string id, string? folder)
    {
        var backups = Backups.ToList();
        var index = backups.FindIndex(backup => backup.Id == id);
        if (index < 0)
        {
            backups.Add(new(id, folder));
        }
        else if (folder is not null)
        {
            backups[index] = new(id, folder);
        }

        if (backups.Count > MaxBackups)
        {
            var byFolder = backups.GroupBy(static backup => backup.Folder, StringComparer.Ordinal);
            var largestFolder = byFolder.MaxBy(static group => group.Count())!;
            backups.Remove(largestFolder.First());
        }

        return this with { Backups = backups };
    }
}

/// <summary>A backup that was started on a cluster.</summary>
/// <param name="Id">The unique ID of the backup: 16 hexadecimal digits.</param>
/// <param name="Folder">The ID of the backup's folder: 16 hexadecimal digits. Null for a backup to a single file, and until the backup is
/// complete.</param>
public sealed record BegunBackupDocument(string Id, string? Folder);
