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
/// <param name="Ids">Their ids, the oldest first.</param>
/// <param name="SinceMs">When the last backup without an id was recorded, in milliseconds since the Unix epoch; 0 for never.</param>
public sealed record BegunBackupsDocument(IReadOnlyList<string> Ids, long SinceMs)
{
    /// <summary>A cluster remembers so many ids.</summary>
    public const int MaxIds = 50;
}
