namespace Flotilla.Node.Replicas.Disk;

/// <summary>Adds up how long the writes of the log take. Thread-safe.</summary>
internal sealed class SyncTimes
{
    private long _count;
    private long _sumUs;
    private long _longestUs;

    /// <summary>Records the duration of a write, including its sync, in milliseconds.</summary>
    public void Add(double ms)
    {
        Interlocked.Add(ref _sumUs, (long)(ms * 1000));
        Interlocked.Increment(ref _count);
        Volatile.Write(ref _longestUs, Math.Max(_longestUs, (long)(ms * 1000)));
    }

    /// <summary>Returns the duration of the slowest write since the last call, in microseconds. For a single caller.</summary>
    public long TakeLongestUs() => Interlocked.Exchange(ref _longestUs, 0);

    /// <summary>
    /// Returns the mean duration of writes since the last call, in milliseconds; null without writes. For a single caller.
    /// </summary>
    public double? TakeMeanMs()
    {
        var count = Interlocked.Exchange(ref _count, 0);
        return count > 0 ? Interlocked.Exchange(ref _sumUs, 0) / 1000.0 / count : null;
    }
}
