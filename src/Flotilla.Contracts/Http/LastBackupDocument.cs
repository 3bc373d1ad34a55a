namespace Flotilla.Contracts.Http;

/// <summary>The last complete backup of a cluster. Time and size are absent if none is recorded.</summary>
/// <param name="AtMs">When it was recorded, by the clock of a node, in milliseconds since the Unix epoch.</param>
/// <param name="AgeMs">The time since then, by the clock of the answering process.</param>
/// <param name="Bytes">Its size.</param>
public sealed record LastBackupDocument(long? AtMs, long? AgeMs, long? Bytes)
{
    /// <summary>No backup is recorded.</summary>
    public static LastBackupDocument None { get; } = new(null, null, null);

    /// <summary>A random name of this cluster's backups in folders. Unlike its id, a successor does not inherit it.</summary>
    public string? Series { get; init; }

    /// <summary>The backups that this cluster has begun; absent if it was told of none.</summary>
    public BegunBackupsDocument? Begun { get; init; }
}

/// <summary>The newest backups that a cluster has begun. A copy of its disks has the same series, but lacks the later ids.</summary>
/// <param name="Backups">The oldest first.</param>
/// <param name="SinceMs">When the last backup without an id was recorded, in milliseconds since the Unix epoch; 0 for never.</param>
public sealed record BegunBackupsDocument(IReadOnlyList<BegunBackupDocument> Backups, long SinceMs)
{
    /// <summary>The most backups that a cluster remembers.</summary>
    public const int MaxBackups = 50;

    /// <summary>Adds a backup, or gives it its folder. If there are too many then, the folder with the most loses its oldest.</summary>
    public BegunBackupsDocument With(string id, string? folder)
    {
        var backups = Backups.ToList();
        var known = backups.FindIndex(backup => backup.Id == id);
        if (known < 0)
        {
            backups.Add(new(id, folder));
        }
        else if (folder is not null)
        {
            backups[known] = new(id, folder);
        }

        if (backups.Count > MaxBackups)
        {
            var byFolder = backups.GroupBy(static backup => backup.Folder, StringComparer.Ordinal);
            backups.Remove(byFolder.MaxBy(static group => group.Count())!.First());
        }

        return this with { Backups = backups };
    }
}

/// <summary>A backup that a cluster has begun.</summary>
/// <param name="Id">16 hexadecimal digits that no other backup has.</param>
/// <param name="Folder">16 hexadecimal digits that stand for its folder; absent for a single file, and until it is complete.</param>
public sealed record BegunBackupDocument(string Id, string? Folder);
