using Flotilla.Raft;

namespace Flotilla.Shards;

/// <summary>
/// Chooses the voters with which the shards of a new cluster begin. Every start of a node computes them again, so the result for given
/// arguments must never change.
/// </summary>
internal static class FirstVoters
{
    /// <summary>The voters of each shard, in the order of the shards.</summary>
    /// <param name="nodes">The first nodes, ordered by name.</param>
    /// <param name="shards">The number of shards.</param>
    /// <param name="replicas">The intended number of replicas.</param>
    /// <param name="bootstrap">Has the zones of the nodes; null for a cluster of an earlier release.</param>
    public static NodeId[][] Of(NodeId[] nodes, int shards, int replicas, Bootstrap? bootstrap)
    {
        var zones = ZonesToSpreadOver(nodes, bootstrap);
        var replicasByNode = nodes.ToDictionary(static node => node, static _ => 0);
        var voters = new NodeId[shards][];
        for (var shard = 0; shard < shards; shard++)
        {
            var candidates = CandidatesFor(shard, nodes);
            var count = Math.Min(replicas, nodes.Length);
            voters[shard] = zones is null ? candidates[..count] : Spread(candidates, count, zones, replicasByNode);
        }

        return voters;
    }

    // Orders all nodes by preference for one shard; the first is its preferred leader. That node rotates from shard to shard, so that
    // leaders are balanced. One full rotation is a round. The other nodes follow in circular order, and begin one node further in each
    // round. So each round gives every node equally many replicas. And the shards that one node leads have different second voters, so
    // a failure of that node does not burden a single neighbour.
    private static NodeId[] CandidatesFor(int shard, NodeId[] nodes)
    {
        var first = shard % nodes.Length;
        var round = shard / nodes.Length;
        var otherNodes = nodes.Length - 1;
        var order = new NodeId[nodes.Length];
        order[0] = nodes[first];
        for (var place = 1; place < order.Length; place++)
        {
            var distance = 1 + ((round + place - 1) % otherNodes); // Never 0, so the first node is not repeated.
            order[place] = nodes[(first + distance) % nodes.Length];
        }

        return order;
    }

    /// <summary>Takes each voter from a zone that has the fewest so far, and there from a node with the fewest replicas.</summary>
    private static NodeId[] Spread(
        NodeId[] candidates, int count, Dictionary<NodeId, string> zones, Dictionary<NodeId, int> replicasByNode)
    {
        var voters = new List<NodeId>();
        while (voters.Count < count)
        {
            // Tuples compare by their first item first, so the zone counts before the node's load.
            var next = candidates.Except(voters)
                .MinBy(node => (voters.Count(voter => zones[voter] == zones[node]), replicasByNode[node]));
            voters.Add(next);
            replicasByNode[next]++;
        }

        return [.. voters];
    }

    /// <summary>
    /// The zone of each node; null if the choice of voters should ignore zones. That includes the case of two zones of different sizes:
    /// spreading would overload the smaller zone, and a shard still could not survive the loss of either zone.
    /// </summary>
    private static Dictionary<NodeId, string>? ZonesToSpreadOver(NodeId[] nodes, Bootstrap? bootstrap)
    {
        var zones = new Dictionary<NodeId, string>();
        foreach (var node in nodes)
        {
            if (bootstrap?.FirstNodes.FirstOrDefault(first => first.Node == node).Zone is not { } zone)
            {
                return null;
            }

            zones[node] = zone;
        }

        var sizes = zones.Values.CountBy(static zone => zone, StringComparer.Ordinal).Select(static zone => zone.Value).ToList();
        var hasOneNodePerZone = sizes.Count == nodes.Length; // If each node has its own zone, any choice spreads the voters.
        var isWorthSpreading = sizes.Count >= 3 || (sizes.Count == 2 && sizes[0] == sizes[1]);
        return isWorthSpreading && !hasOneNodePerZone ? zones : null;
    }
}
