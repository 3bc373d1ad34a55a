namespace Flotilla.LongRun;

/// <summary>What a run does.</summary>
/// <param name="Seed">Chooses the faults, their victims, and the keys.</param>
/// <param name="Duration">How long the faults go on, after the records were written.</param>
/// <param name="RecordBytes">The size of all records, in one replica.</param>
internal sealed record Plan(int Seed, TimeSpan Duration, long RecordBytes)
{
    public const int NodeMemoryMiB = 512;

    /// <summary>For all nodes and backups together.</summary>
    public const long MaxDiskBytes = 40_000_000_000;

    /// <summary>In a shorter run, caches are still filling: after the start, and after the full disk.</summary>
    public bool FillsCaches => Duration >= TimeSpan.FromMinutes(30);
}
