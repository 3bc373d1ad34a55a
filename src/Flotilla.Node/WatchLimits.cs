using Flotilla.Machines.Real;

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

    /// <summary>
    /// More than a watch holds if its client stops reading. Its connection buffers some events before they count as the memory of
    /// requests, and those buffers must not fill the working memory. An idle watch needs a fraction of this.
    /// </summary>
    private const int WorkingBytesPerWatch = 96 << 10;

    private const int MostWatches = 100_000;

    /// <summary>The default limits of a process.</summary>
    /// <param name="heapBytes">The limit of its heap.</param>
    /// <param name="workingBytes">Its working memory, which is a part of the heap.</param>
    /// <param name="maxOpenFiles">Its limit on open files. Clients may use 3/4 of them, and watches 5/6 of that part.</param>
    public static WatchLimits For(long heapBytes, long workingBytes, long maxOpenFiles)
    {
        var fittingWatches = Math.Min(workingBytes / WorkingBytesPerWatch, OpenFiles.ForClients(quarters: 3, maxOpenFiles) / 6 * 5);
        return new WatchLimits((int)Math.Clamp(fittingWatches, LeastWatches, MostWatches), Math.Min(heapBytes / 32, 256L << 20));
    }
}
