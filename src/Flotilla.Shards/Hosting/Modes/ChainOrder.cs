using Flotilla.Raft;

namespace Flotilla.Shards.Hosting.Modes;

/// <summary>
/// The order in which entries travel in mode chain. The leader is first. The other in-sync members follow by id, from
/// the next one above the leader's to the highest, and then from the lowest.
/// </summary>
/// <remarks>
/// This is a pure function of the set and the leader, so all nodes name the same tail. If the leaders of the shards are
/// spread over the nodes, so are the tails.
/// </remarks>
public static class ChainOrder
{
    /// <summary>The chain.</summary>
    /// <param name="leader">The leader. It is first even if it is not in the set, because an earlier leader removed it
    /// and it is not back yet.</param>
    /// <param name="inSync">The in-sync set, in any order.</param>
    public static IReadOnlyList<NodeId> Of(NodeId leader, IEnumerable<NodeId> inSync)
    {
        NodeId[] others = [.. inSync.Where(member => member != leader).Distinct().Order()];
        return [leader, .. others.Where(member => member.CompareTo(leader) > 0), .. others.Where(member => member.CompareTo(leader) < 0)];
    }

    /// <summary>The last member of the chain.</summary>
    public static NodeId TailOf(NodeId leader, IEnumerable<NodeId> inSync) => Of(leader, inSync)[^1];

    /// <summary>The member that passes entries on to this one; none for the leader and for nodes outside the chain.</summary>
    public static NodeId BeforeOf(NodeId member, NodeId leader, IEnumerable<NodeId> inSync)
    {
        var chain = Of(leader, inSync);
        for (var i = 1; i < chain.Count; i++)
        {
            if (chain[i] == member)
            {
                return chain[i - 1];
            }
        }

        return default;
    }
}
