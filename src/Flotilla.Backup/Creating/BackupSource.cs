namespace Flotilla.Backup.Creating;

/// <summary>The cluster to back up, as it described itself just before the backup.</summary>
/// <param name="ClusterId">The cluster's ID, as 16 hexadecimal digits.</param>
/// <param name="Shards">The IDs of its shards.</param>
/// <param name="ExpectedRecords">The number of its records; 0 if some shard has not reported its number.</param>
/// <param name="ExpectedBytes">An estimate of the backup's size, from which an object store chooses the size of its parts.</param>
internal sealed record BackupSource(string ClusterId, IReadOnlyList<int> Shards, long ExpectedRecords, long ExpectedBytes);
