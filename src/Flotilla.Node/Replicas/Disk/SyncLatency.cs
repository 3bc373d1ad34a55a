namespace Flotilla.Node.Replicas.Disk;

/// <summary>
/// Decides whether the disk is quick enough for a loop to wait for it. Reads and heartbeats wait meanwhile, so most of the last writes
/// must have been quick, and none of them very slow. Not thread-safe.
/// </summary>
internal sealed class SyncLatency
{
    private const int Memory = 16;
    private static readonly TimeSpan Quick = TimeSpan.FromMilliseconds(1);
    private static readonly TimeSpan VerySlow = TimeSpan.FromMilliseconds(10);

    // The quick writes less the slow ones. It begins below zero, since nothing is known of the disk.
    private int _balance = -Memory;

    /// <summary>A loop should write the next batch itself.</summary>
    public bool IsQuick => _balance > 0;

    /// <summary>A write with its sync has taken this long.</summary>
    public void Note(TimeSpan took) =>
        _balance = took > VerySlow ? -Memory : Math.Clamp(_balance + (took <= Quick ? 1 : -1), -Memory, Memory);
}
