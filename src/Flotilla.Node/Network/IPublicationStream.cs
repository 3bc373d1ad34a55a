using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Network;

/// <summary>What <see cref="PubSubBroadcast"/> needs of a stream to another process. Thread-safe.</summary>
internal interface IPublicationStream
{
    /// <summary>The process at the other end.</summary>
    Hello Remote { get; }

    /// <summary>When something last arrived from the other process.</summary>
    Instant LastHeard { get; }

    /// <summary>Adds a publication to the queue. A full queue drops messages, and sends their number.</summary>
    void Enqueue(in Publication publication);

    /// <summary>Sends what was queued.</summary>
    void FlushIfDirty();

    /// <summary>Nothing has arrived for this many milliseconds, and no overload explains it.</summary>
    bool IsSilent(double ms);
}
