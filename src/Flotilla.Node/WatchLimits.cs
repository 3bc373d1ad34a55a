namespace Flotilla.Node;

/// <summary>The limits on the watches of one process.</summary>
/// <param name="MaxWatches">The most watches at a time. Further ones are answered <c>overloaded</c>.</param>
/// <param name="MaxQueuedBytes">
/// The memory for events that watches have not taken yet. Beyond it, the slowest watches read their events from the replicas' history.
/// </param>
public sealed record WatchLimits(int MaxWatches, long MaxQueuedBytes)
{
    /// <summary>Every process accepts this many watches, however little memory it has.</summary>
    private const int LeastWatches = 256;

    /// <summary>A watch needs about a quarter of this if its client stalls, including the buffers of its connection.</summary>
    private const int HeapBytesPerWatch = 128 << 10;

    private const int MostWatches = 100_000;

    /// <summary>The default limits of a process whose heap has a given limit.</summary>
    public static WatchLimits ForHeap(long heapBytes) => new(
        (int)Math.Clamp(heapBytes / HeapBytesPerWatch, LeastWatches, MostWatches),
        MaxQueuedBytes: Math.Min(heapBytes / 32, 256L << 20));
}
