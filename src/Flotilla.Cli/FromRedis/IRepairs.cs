namespace Flotilla.Cli.FromRedis;

/// <summary>Takes the keys that a <see cref="Comparison"/> would report, in order to copy them again. Thread-safe.</summary>
internal interface IRepairs
{
    /// <summary>Whether records that only Flotilla has may be deleted from this database.</summary>
    bool MayDeleteIn(int database);

    /// <summary>Takes a key that differs, or that can't be copied.</summary>
    void Repair(byte[] key);

    /// <summary>Takes the keys that were read, whether they differ or not.</summary>
    void NoteRead(int database, List<SourceKey> keys);

    /// <summary>Waits while too many keys wait for their repair.</summary>
    Task WaitForCapacityAsync();
}
