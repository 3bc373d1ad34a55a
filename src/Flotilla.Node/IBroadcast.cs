namespace Flotilla.Node;

/// <summary>Brings messages of clients to the subscribers at all connected nodes. Stores nothing. Thread-safe.</summary>
public interface IBroadcast
{
    /// <summary>
    /// Sends messages to the subscribers here, and to all connected nodes for theirs. Waits for no node, so a message that is published
    /// later at another node may overtake them.
    /// </summary>
    /// <returns>For each message, how many times subscribers here got it.</returns>
    int[] Publish(IReadOnlyList<ChannelMessage> messages);

    /// <summary>Likewise, but waits until all nodes that answer have the messages. No later message overtakes them.</summary>
    /// <returns>For each message, how many times subscribers at these nodes got it.</returns>
    ValueTask<int[]> PublishInOrderAsync(IReadOnlyList<ChannelMessage> messages);

    /// <summary>Returns what <see cref="ISubscribers.Answer"/> says at the other nodes that answer.</summary>
    /// <param name="question">At least one byte.</param>
    ValueTask<List<ReadOnlyMemory<byte>>> RequestAsync(ReadOnlyMemory<byte> question);

    /// <summary>Sends a short note to the listeners of the other nodes. It may be lost, and nobody is told.</summary>
    void Tell(ReadOnlyMemory<byte> note);

    /// <summary>Sets who gets the messages, and who the notes, without blocking. Earlier messages are reported as missing.</summary>
    void Serve(ISubscribers subscribers, Action<ReadOnlyMemory<byte>> hear);
}

/// <summary>Gets the messages of <see cref="IBroadcast"/>. Several threads may call it at once; it must not block.</summary>
public interface ISubscribers
{
    /// <summary>The release of a message that is not held.</summary>
    static Task<string?> Released { get; } = Task.FromResult<string?>(null);

    /// <summary>A message was published. Those of one node come one after the other, in the order in which it published them.</summary>
    /// <param name="message">It takes its place in the queue of each subscriber now.</param>
    /// <param name="release">
    /// No subscriber may see it before this completes. A result other than null says why the message is missed, as a clause: then its
    /// subscribers get neither it nor a later one.
    /// </param>
    /// <returns>How many times subscribers got it.</returns>
    int Take(ChannelMessage message, Task<string?> release);

    /// <summary>Releases have said that messages are missed. Their subscribers get no further one, wherever it is queued.</summary>
    void CloseMissed();

    /// <summary>Answers a question of <see cref="IBroadcast.RequestAsync"/> from another node.</summary>
    ReadOnlyMemory<byte> Answer(ReadOnlyMemory<byte> question);

    /// <summary>Messages of another node may be missing here. When this returns, the subscribers concerned get no further one.</summary>
    /// <param name="reason">Why, as a clause: "node n2 was restarted".</param>
    /// <param name="age">The messages are at least this old, so newer subscribers miss nothing.</param>
    void Miss(string reason, TimeSpan age = default);
}

/// <summary>What a client publishes. The bytes must not change any more.</summary>
/// <param name="Channel">The channel.</param>
/// <param name="Payload">The message itself.</param>
public readonly record struct ChannelMessage(ReadOnlyMemory<byte> Channel, ReadOnlyMemory<byte> Payload);
