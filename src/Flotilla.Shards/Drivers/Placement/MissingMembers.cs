using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Placement;

/// <summary>The known members of a shard, of any kind, and the removed ones.</summary>
public sealed record ShardMembership(ShardId Shard, IReadOnlyList<NodeId> Members, IReadOnlyList<RemovedMember> Removed);

/// <summary>A shard that this node leads, with its configuration, whether that can change now, and the shard's size in bytes.</summary>
public sealed record LedShard(ShardId Shard, Configuration Configuration, bool IsSettled, long Bytes = 0);

/// <summary>A node that could host a replica: it is connected, and allows it.</summary>
/// <param name="Node">The node.</param>
/// <param name="Incarnation">Its data directory.</param>
/// <param name="Address">The address for its peers.</param>
/// <param name="Room">The bytes for which it has room.</param>
public sealed record LivingNode(NodeId Node, Incarnation Incarnation, string Address, long Room = long.MaxValue);

/// <summary>
/// Adds the members that shards lack: decides which node a leader adds to which of its shards next. It never removes a node, since a
/// dead node may return, and only an operator knows that it will not.
/// </summary>
/// <remarks>
/// This is a pure function. Each leader decides only for its own shards. So two leaders may choose the same node at the
/// same time, but no shard gets more members than intended.
/// </remarks>
public static class MissingMembers
{
    /// <summary>
    /// The next addition, or null if none is due. Only one is under way at a time, so that copying a shard leaves capacity for clients.
    /// </summary>
    /// <param name="led">The shards that this node leads.</param>
    /// <param name="all">Every shard.</param>
    /// <param name="living">The nodes that could host a replica.</param>
    /// <param name="target">The intended number of members of a shard.</param>
    public static (ShardId Shard, LivingNode Node)? Next(
        IReadOnlyList<LedShard> led, IReadOnlyList<ShardMembership> all, IReadOnlyList<LivingNode> living, int target)
    {
        ArgumentNullException.ThrowIfNull(led);
        ArgumentNullException.ThrowIfNull(all);
        ArgumentNullException.ThrowIfNull(living);
        if (led.Any(shard => shard.Configuration.Learners.Any(learner => living.Any(node => node.Node == learner))))
        {
            return null; // The previous addition is still under way. A dead learner delays nothing.
        }

        // Begins with the shard that lacks most members.
        foreach (var shard in led
            .Where(s => s.IsSettled && s.Configuration.Members.Count < target)
            .OrderBy(static s => s.Configuration.Members.Count)
            .ThenBy(static s => s.Shard))
        {
            var best = living
                .Where(node => node.Room >= shard.Bytes && MayHost(shard.Configuration, node)
                    && !IsDrained(all, node.Node, node.Incarnation))
                .OrderBy(node => all.Count(s => s.Members.Contains(node.Node)))
                .ThenBy(node => Shuffle(shard.Shard, node.Node)).ThenBy(static node => node.Node)
                .FirstOrDefault();
            if (best is not null)
            {
                return (shard.Shard, best);
            }
        }

        return null;
    }

    /// <summary>
    /// Whether a node was removed from some shard and is a member of none. An operator wants such a node empty, so it
    /// is not added to a shard, and gets no new one, automatically.
    /// </summary>
    /// <param name="all">Every shard.</param>
    /// <param name="node">The node.</param>
    /// <param name="directory">Its data directory.</param>
    public static bool IsDrained(IReadOnlyList<ShardMembership> all, NodeId node, Incarnation directory)
    {
        ArgumentNullException.ThrowIfNull(all);
        return all.Any(shard => WasRemoved(shard.Removed, node, directory)) && !all.Any(shard => shard.Members.Contains(node));
    }

    private static bool MayHost(Configuration configuration, LivingNode node) =>
        configuration.Find(node.Node) is null && !WasRemoved(configuration.Removed, node.Node, node.Incarnation);

    // If the member's data directory was never known, its removal applies to every directory.
    private static bool WasRemoved(IReadOnlyList<RemovedMember> removed, NodeId node, Incarnation directory) =>
        removed.Any(member => member.Id == node && (member.Incarnation == directory || member.Incarnation.IsNone));

    // Each shard has its own order of otherwise equal nodes, so that leaders do not all choose the same one.
    private static ulong Shuffle(ShardId shard, NodeId node)
    {
        var hash = new StableHash((ulong)shard.Value);
        hash.Add(System.Text.Encoding.UTF8.GetBytes(node.Value));
        return hash.Value;
    }
}
