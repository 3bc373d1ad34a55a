namespace Flotilla.Backup.Creating;

/// <summary>A backup has failed because some shard could not be read from any node in time.</summary>
internal sealed class FetchFailedException(string message) : Exception(message);
