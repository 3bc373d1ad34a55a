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
        var replicasAt = nodes.ToDictionary(static node => node, static _ => 0);
        var voters = new NodeId[shards][];
        for (var shard = 0; shard < shards; shard++)
        {
            var candidates = InTurn(shard, nodes);
            var count = Math.Min(replicas, nodes.Length);
            voters[shard] = zones is null ? candidates[..count] : Spread(candidates, count, zones, replicasAt);
        }

        return voters;
    }

    // The first voters go round the nodes, so that leaders are balanced. The other voters follow in order, and begin
    // one node further in each full round. So each round gives every node equally many replicas. The shards that one
    // node leads have different second voters, so a failure of the node does not burden a single neighbour.
    private static NodeId[] InTurn(int shard, NodeId[] nodes)
    {
        var first = shard % nodes.Length;
        var round = shard / nodes.Length;
        var order = new NodeId[nodes.Length];
        order[0] = nodes[first];
        for (var k = 1; k < order.Length; k++)
        {
            var distance = 1 + ((round + k - 1) % (nodes.Length - 1));
            order[k] = nodes[(first + distance) % nodes.Length];
        }

        return order;
    }

    /// <summary>Takes each voter from a zone that has the fewest so far, and there from a node with the fewest replicas.</summary>
    private static NodeId[] Spread(NodeId[] candidates, int count, Dictionary<NodeId, string> zones, Dictionary<NodeId, int> replicasAt)
    {
        var voters = new List<NodeId>();
        while (voters.Count < count)
        {
            // Tuples compare by their first item first, so the zone counts before the node's load.
            var next = candidates.Except(voters).MinBy(node => (voters.Count(voter => zones[voter] == zones[node]), replicasAt[node]));
            voters.Add(next);
            replicasAt[next]++;
        }

        return [.. voters];
    }

    /// <summary>
    /// The zone of each node; null if zones give no reason to choose other voters. Two zones of different sizes do not: spreading would
    /// overload the smaller one, and a shard still could not survive the loss of either zone.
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
