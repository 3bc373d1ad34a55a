namespace Flotilla.Simulation.Nodes;

/// <summary>
/// The speed of a node's disk: usually a fraction of a millisecond, sometimes a hiccup, and slow or stalled for a while.
/// </summary>
public sealed class DiskTiming(Chance chance)
{
    // Limits a slow sync, which must not delay the healing, nor a request for as long as clients wait. In sync and chain every
    // disk must have a write (seed 30092).
    private const long LongestUs = 1_000_000;
    private const long PollIntervalUs = 20_000;

    /// <summary>Multiplies every latency.</summary>
    public double Slowness { get; set; } = 1;

    /// <summary>No sync ends before this virtual time, in microseconds.</summary>
    public long StalledUntilUs { get; set; }

    /// <summary>When a sync that begins now ends, unless the disk stalls.</summary>
    public long SyncEndsAt(long nowUs)
    {
        var latency = chance.Exponential(250) + (chance.Hit(0.005) ? chance.Between(5_000, 60_000) : 0);
        return nowUs + Math.Min((long)(latency * Slowness), LongestUs);
    }

    /// <summary>When to check a stalled sync again. A stall may end earlier than planned.</summary>
    public long StalledSyncEndsAt(long nowUs) => Math.Min(StalledUntilUs, nowUs + PollIntervalUs) + chance.Exponential(250);

    /// <summary>The duration of a read.</summary>
    public long ReadUs() => (long)(chance.Exponential(100) * Slowness);
}
