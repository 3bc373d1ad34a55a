namespace Flotilla.Wire.Peers;

/// <summary>
/// The kinds of pub/sub items that one node sends to another.
/// <para>To count the subscribers of a message, the sender marks it as <see cref="Held"/>, and follows it with a
/// <see cref="Question"/>. The receiver sends an <see cref="Answer"/>, and delivers the message after the <see cref="Release"/>.</para>
/// </summary>
public enum PublicationKind : byte
{
    /// <summary>A message.</summary>
    Message = 0,

    /// <summary>Carries only the number of a message. Any message up to that number that is still missing will never arrive.</summary>
    Count = 1,

    /// <summary>Like <see cref="Count"/>, and the process publishes no more.</summary>
    Last = 2,

    /// <summary>Like <see cref="Count"/>, with a note for the receiver's listener: a cursor of a listing.</summary>
    Note = 3,

    /// <summary>A message that subscribers get only after the <see cref="Release"/> of the next question.</summary>
    Held = 4,

    /// <summary>
    /// If it has no bytes, asks how many subscribers each held message has. Otherwise its bytes are a question for the receiver's listener.
    /// </summary>
    Question = 5,

    /// <summary>The answer to the question with its number.</summary>
    Answer = 6,

    /// <summary>The first bytes of the next question or answer, which is long.</summary>
    Part = 7,

    /// <summary>The answer to this question came in time, so the subscribers may get its messages.</summary>
    Release = 8,

    /// <summary>The sender has stopped waiting for the answer to this question. Later messages may have overtaken its messages.</summary>
    Late = 9,

    /// <summary>
    /// Replaces a <see cref="Held"/> message for a node whose answer the sender does not wait for. It names only the channel, because the
    /// message itself would come too late.
    /// </summary>
    Skipped = 10,
}

/// <summary>
/// One pub/sub item in a frame between nodes: a message that a client has published at the sender, or a control item about such
/// messages.
/// </summary>
/// <param name="Number">How many messages the process had published by then, this one included; or the number of a question.</param>
/// <param name="Kind">What it is.</param>
/// <param name="Channel">The channel; empty without a message.</param>
/// <param name="Message">The message, or the bytes of a note, question or answer.</param>
public readonly record struct Publication(
    ulong Number, PublicationKind Kind, ReadOnlyMemory<byte> Channel = default, ReadOnlyMemory<byte> Message = default)
{
    /// <summary>At the beginning of a stream: for how long the process has run without publishing. 0 says nothing.</summary>
    public ulong QuietMs { get; init; }

    /// <summary>The approximate size in a frame, in bytes.</summary>
    public int Cost => Channel.Length + Message.Length + 32;

    /// <summary>Whether this publication is a message for subscribers.</summary>
    public bool IsMessage => Kind is PublicationKind.Message or PublicationKind.Held or PublicationKind.Skipped;

    /// <summary>Whether this publication belongs to a question and its answer. A caller waits for it, so no queue drops it.</summary>
    public bool IsControl => Kind is >= PublicationKind.Question and <= PublicationKind.Late;
}
