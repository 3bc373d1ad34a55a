using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Topology;

namespace Flotilla.Node.Network;

/// <summary>
/// A message from a shard's replica to a peer: either a Raft message, or a register message, with which the modes quorum and async
/// replicate.
/// </summary>
/// <param name="To">The peer.</param>
/// <param name="Group">The group.</param>
/// <param name="Message">The Raft message; null for a register message.</param>
/// <param name="Register">The register message; null for a Raft message.</param>
/// <param name="ReceiverIncarnation">For registers: the peer's data directory. No other process of that name gets the message.</param>
internal readonly record struct OutboundMessage(
    NodeId To,
    GroupId Group,
    Message? Message,
    RegisterMessage? Register = null,
    Incarnation ReceiverIncarnation = default)
{
    /// <summary>The group's shard, which selects one of the streams to the peer. By default the message takes the main stream.</summary>
    public ShardId Shard { get; init; }
}
