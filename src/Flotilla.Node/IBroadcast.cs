namespace Flotilla.Node;

/// <summary>Brings messages of clients to the subscribers at all connected nodes. Stores nothing. Thread-safe.</summary>
public interface IBroadcast
{
    /// <summary>Sends a message to the subscribers here, and to all connected nodes for theirs. Never waits for a node.</summary>
    /// <param name="channel">The channel.</param>
    /// <param name="message">The message. Its bytes and those of the channel must not change any more.</param>
    /// <returns>How many times subscribers here got it.</returns>
    int Publish(ReadOnlyMemory<byte> channel, ReadOnlyMemory<byte> message);

    /// <summary>Sends a short note to the listeners of the other nodes. It may be lost, and nobody is told.</summary>
    void Tell(ReadOnlyMemory<byte> note);

    /// <summary>Sets who gets the messages, and who the notes, without blocking. Those before are lost.</summary>
    void Serve(ISubscribers subscribers, Action<ReadOnlyMemory<byte>> hear);
}

/// <summary>Gets the messages of <see cref="IBroadcast"/>. Several threads may call it at once; it must not block.</summary>
public interface ISubscribers
{
    /// <summary>A message was published. Those of one node come one after the other, in the order in which it published them.</summary>
    /// <returns>How many times subscribers got it.</returns>
    int Take(ReadOnlyMemory<byte> channel, ReadOnlyMemory<byte> message);

    /// <summary>Messages of another node may be missing here.</summary>
    /// <param name="reason">Why, as a clause: "node n2 was restarted".</param>
    void Miss(string reason);
}
