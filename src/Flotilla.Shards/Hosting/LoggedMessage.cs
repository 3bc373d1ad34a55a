using Flotilla.Raft;

namespace Flotilla.Shards.Hosting;

/// <summary>
/// A pub/sub message that a committed script or transaction has published. Several leaders may send the same message, so it says where it
/// stands in its shard's log (docs/internals/wire.md).
/// </summary>
/// <param name="Group">The shard's Raft group.</param>
/// <param name="Position">The position of this message.</param>
/// <param name="Previous">The position of the shard's message before it; the default if the sender knows of none.</param>
/// <param name="Channel">The channel, under the name that nodes use internally.</param>
/// <param name="Payload">The message itself.</param>
public sealed record LoggedMessage(
    GroupId Group, MessagePosition Position, MessagePosition Previous, ReadOnlyMemory<byte> Channel, ReadOnlyMemory<byte> Payload)
{
    /// <summary>How long after its write a new leader repeats a message. It covers the election after a silent leader.</summary>
    public const double RepeatMs = 5000;

    private const int OverheadBytes = 192;

    /// <summary>
    /// The version in the result of the request that has published the message. It identifies the response that must wait for the message,
    /// also that to a retry. It is not sent to other nodes.
    /// </summary>
    public Data.Version ResultVersion { get; init; }

    /// <summary>Whether an earlier leader has proposed the write, and so may have sent the message already.</summary>
    public bool IsRepeated { get; init; }

    /// <summary>Whether the sender no longer has the channel and the payload. A node that lacks the message has then missed it.</summary>
    public bool IsDropped { get; init; }

    /// <summary>The approximate memory that the message takes.</summary>
    public int Bytes => Channel.Length + Payload.Length + OverheadBytes;

    /// <summary>What is sent in place of this message, and of those before it, once they are no longer kept.</summary>
    public LoggedMessage Dropped() => this with { IsDropped = true, Previous = default, Channel = default, Payload = default };
}

/// <summary>Where a message stands in its shard's log, and when it got there.</summary>
/// <param name="Term">The term of its entry. It keeps positions rising even if a forced recovery has shortened the log.</param>
/// <param name="Index">The index of its entry.</param>
/// <param name="Number">Its place among the messages of that entry.</param>
/// <param name="WrittenAtMs">The wall time of its entry, in milliseconds since the Unix epoch.</param>
/// <param name="AppliedAt">When this node applied the entry, which may be much later.</param>
public readonly record struct MessagePosition(Term Term, LogIndex Index, int Number, long WrittenAtMs, Instant AppliedAt)
{
    /// <summary>Whether this message comes later in the log than another one.</summary>
    public bool IsAfter(MessagePosition other) =>
        (Term.Value, Index.Value, Number).CompareTo((other.Term.Value, other.Index.Value, other.Number)) > 0;
}
