namespace Flotilla.Contracts.Http;

/// <summary>The last complete backup of a cluster. All members are absent if none is recorded.</summary>
/// <param name="AtMs">When it was recorded, by the clock of a node, in milliseconds since the Unix epoch.</param>
/// <param name="AgeMs">The time since then, by the clock of the answering process.</param>
/// <param name="Bytes">Its size.</param>
public sealed record LastBackupDocument(long? AtMs, long? AgeMs, long? Bytes)
{
    /// <summary>No backup is recorded.</summary>
    public static LastBackupDocument None { get; } = new(null, null, null);

    /// <summary>A random name of this cluster's backups in folders. Unlike its id, a successor does not inherit it.</summary>
    public string? Series { get; init; }
}
