namespace Flotilla.Node;

/// <summary>Brings messages of clients to the subscribers at all connected nodes. Stores nothing. Thread-safe.</summary>
public interface IPubSubBroadcast
{
    /// <summary>
    /// Sends messages to the subscribers here, and to all connected nodes for theirs. Waits for no node, so a message that is published
    /// later at another node may overtake them.
    /// </summary>
    /// <returns>For each message, how many times subscribers here got it.</returns>
    int[] Publish(IReadOnlyList<ChannelMessage> messages);

    /// <summary>
    /// Publishes messages, and waits until all nodes that answer have them, so that no later message is delivered before them.
    /// </summary>
    /// <returns>For each message, how many times subscribers at these nodes got it.</returns>
    ValueTask<int[]> PublishInOrderAsync(IReadOnlyList<ChannelMessage> messages);

    /// <summary>Returns what <see cref="ISubscribers.Answer"/> says at the other nodes that answer.</summary>
    /// <param name="question">At least one byte.</param>
    ValueTask<List<ReadOnlyMemory<byte>>> RequestAsync(ReadOnlyMemory<byte> question);

    /// <summary>Sends a short note to the listeners of the other nodes. The note may be lost without notice.</summary>
    void Tell(ReadOnlyMemory<byte> note);

    /// <summary>Sets the receivers of messages and of notes; neither may block. Earlier messages are reported as missing.</summary>
    void Serve(ISubscribers subscribers, Action<ReadOnlyMemory<byte>> hear);
}

/// <summary>Gets the messages of <see cref="IPubSubBroadcast"/>. Several threads may call it at once; it must not block.</summary>
public interface ISubscribers
{
    /// <summary>The completed <c>release</c> task for a message that may be delivered at once.</summary>
    static Task<string?> Released { get; } = Task.FromResult<string?>(null);

    /// <summary>Receives a published message. The messages of one node arrive one at a time, in the order of publication.</summary>
    /// <param name="message">The message, which takes its place in the queue of each subscriber now.</param>
    /// <param name="release">
    /// No subscriber may see the message before this task completes. If its result is null, the message is delivered. Otherwise the result
    /// says why the message is lost, as a clause, and the subscribers get neither this message nor any later one.
    /// </param>
    /// <returns>How many times subscribers got the message.</returns>
    int Take(ChannelMessage message, Task<string?> release);

    /// <summary>
    /// Called when release tasks have reported missed messages. Their subscribers get no more messages, even queued ones.
    /// </summary>
    void CloseMissed();

    /// <summary>Answers a question of <see cref="IPubSubBroadcast.RequestAsync"/> from another node.</summary>
    ReadOnlyMemory<byte> Answer(ReadOnlyMemory<byte> question);

    /// <summary>Reports that messages of another node may be lost. The affected subscribers get no more messages after this call.</summary>
    /// <param name="reason">Why, as a clause: "node n2 was restarted".</param>
    /// <param name="age">The lost messages are at least this old, so clients that subscribed more recently are not affected.</param>
    void Miss(string reason, TimeSpan age = default);
}

/// <summary>What a client publishes. The bytes must not change any more.</summary>
/// <param name="Channel">The channel.</param>
/// <param name="Payload">The message itself.</param>
public readonly record struct ChannelMessage(ReadOnlyMemory<byte> Channel, ReadOnlyMemory<byte> Payload);
