using System.Runtime.CompilerServices;

namespace Flotilla.Node.Network;

/// <summary>
/// The bytes of one kind of traffic that wait in one <see cref="OutboundQueue"/>. The queues of all streams to a peer share one limit.
/// </summary>
/// <param name="ofPeer">The total of all these queues, which only this class changes.</param>
/// <param name="maxBytes">The limit for that total.</param>
internal sealed class QueueBudget(StrongBox<long> ofPeer, int maxBytes)
{
    /// <summary>The bytes in this queue.</summary>
    public int Own { get; private set; }

    /// <summary>By how much further bytes would exceed the limit; zero or less if they fit.</summary>
    public long ExcessWith(int bytes) => Volatile.Read(ref ofPeer.Value) + bytes - maxBytes;

    /// <summary>Counts bytes that were added to the queue, or removed from it if the number is negative.</summary>
    public void Add(int bytes)
    {
        if (bytes != 0)
        {
            Own += bytes;
            Interlocked.Add(ref ofPeer.Value, bytes);
            NodeMetrics.PeerQueueBytes.Add(bytes);
        }
    }

    /// <summary>The count for another stream's queue to the same peer.</summary>
    public QueueBudget ForAnotherQueue() => new(ofPeer, maxBytes);
}
