using System.Collections.Immutable;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Topology.Gossip;

/// <summary>A message and its receivers. Receivers that cannot be reached are skipped, because later exchanges inform them.</summary>
/// <param name="To">Node ids, or the name under which a request arrived.</param>
/// <param name="Message">The message. It is one object for all receivers, so it need be encoded only once.</param>
public readonly record struct GossipSend(ImmutableArray<string> To, GossipMessage Message);

/// <summary>The result of one step.</summary>
/// <param name="Sends">Messages to send, in order.</param>
/// <param name="Changed">Items that are new in the table. If there are any, save the table to the disk and update views of it.</param>
/// <param name="Problems">Problems to report.</param>
public sealed record GossipOutput(
    ImmutableArray<GossipSend> Sends,
    IReadOnlyList<GossipItem> Changed,
    ImmutableArray<GossipProblem> Problems)
{
    /// <summary>Nothing to do.</summary>
    public static GossipOutput Nothing { get; } = new([], [], []);
}

/// <summary>A problem that gossip has found and cannot repair.</summary>
public closed record GossipProblem
{
    /// <summary>
    /// Two Raft groups have the same shard number. Both are kept, but neither takes part in moves. An operator must stop one that
    /// owns nothing.
    /// </summary>
    /// <param name="Shard">The number.</param>
    public sealed record DoubledShard(ShardId Shard) : GossipProblem;

    /// <summary>
    /// Another process has published a record under this node's id. Once is harmless: it can be this node before its disk was
    /// wiped. Repeatedly means that two processes use the id.
    /// </summary>
    /// <param name="Heard">The other record.</param>
    public sealed record Impostor(NodeRecord Heard) : GossipProblem;

    /// <summary>A descriptor was not published, because the known one is newer: another node leads the shard, or it is retired.</summary>
    /// <param name="Standing">The known descriptor.</param>
    public sealed record Superseded(ShardDescriptor Standing) : GossipProblem;

    /// <summary>A message from another cluster, which was ignored.</summary>
    /// <param name="From">The sender.</param>
    /// <param name="ClusterId">Its cluster.</param>
    public sealed record Foreign(string From, ulong ClusterId) : GossipProblem;

    /// <summary>The table is full, so a new shard or node was ignored.</summary>
    public sealed record Full : GossipProblem;
}
