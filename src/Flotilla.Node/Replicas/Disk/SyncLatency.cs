namespace Flotilla.Node.Replicas.Disk;

/// <summary>
/// Decides whether an event loop may write and sync the log itself, which saves a switch of threads. Reads and heartbeats wait meanwhile,
/// so most of the last writes must have been quick, and none of them very slow. One thread at a time may note a write; any may read.
/// </summary>
internal sealed class SyncLatency
{
    private const int MaxBalance = 16;
    private static readonly TimeSpan Quick = TimeSpan.FromMilliseconds(1);
    private static readonly TimeSpan VerySlow = TimeSpan.FromMilliseconds(10);

    // The number of quick writes minus the number of slow ones. It starts below zero, since nothing is known about the disk yet.
    private volatile int _balance = -MaxBalance;

    /// <summary>The next sync will probably end so soon that requests may wait for it.</summary>
    public bool IsQuick => _balance > 0;

    /// <summary>Records the duration of a write, including its sync.</summary>
    public void Note(TimeSpan took)
    {
        var change = took <= Quick ? 1 : -1;
        _balance = took > VerySlow ? -MaxBalance : Math.Clamp(_balance + change, -MaxBalance, MaxBalance);
    }
}
