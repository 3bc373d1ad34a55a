using Flotilla.Calls;
using Flotilla.Machines.Sockets;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Network;

/// <summary>What happened to a forwarded request.</summary>
internal enum ForwardOutcome : byte
{
    /// <summary>The other node answered.</summary>
    Answered,

    /// <summary>The request never left this process.</summary>
    NotSent,

    /// <summary>The request was sent, but no answer came. A write may have taken effect.</summary>
    Unknown,
}

/// <summary>The outcome of a forwarded request. <paramref name="Reply"/> is valid only if it was answered.</summary>
internal readonly record struct Forwarded(ForwardOutcome Outcome, CallReply Reply);

/// <summary>
/// A request to another node that waits for its answer, as the sender sees it. Only the thread that removes this object from its
/// <see cref="PeerSession"/> completes it, so it is completed once. The bytes of the request are in the session's queue.
/// </summary>
internal sealed class AwaitedReply(IRoute? leaderOf, Instant deadline) : Completion<Forwarded>
{
    /// <summary>The shard whose leader must serve the request; null if the receiver need not lead.</summary>
    public IRoute? LeaderOf => leaderOf;

    /// <summary>The deadline of the answer.</summary>
    public Instant Deadline => deadline;

    /// <summary>The request was passed to the stream. Guarded by the session's lock.</summary>
    public bool Sent { get; set; }

    /// <summary>When <see cref="StreamMonitor"/> first saw that the receiver was replaced as leader; default if it was not.</summary>
    public Instant DeposedAt { get; set; }

    /// <summary>Completes the request with the other node's answer.</summary>
    public void Complete(in CallReply reply) => Set(new Forwarded(ForwardOutcome.Answered, reply));

    /// <summary>Completes the request without an answer.</summary>
    public void Fail(ForwardOutcome outcome) => Set(new Forwarded(outcome, default));
}
