namespace Flotilla.Cli.Scaling;

/// <summary>One step towards the wanted size. Repeating a step does no harm.</summary>
internal closed record ScaleStep
{
    /// <summary>Run this many nodes.</summary>
    internal sealed record StartNodes(int Total) : ScaleStep;

    /// <summary>Add a shard at a node.</summary>
    internal sealed record AddShard(int Number, NodeInfo At) : ScaleStep;

    /// <summary>Remove a shard; its slots go to the others.</summary>
    internal sealed record RemoveShard(int Number) : ScaleStep;

    /// <summary>Remove a node from its shards, and stop it once other nodes have its replicas.</summary>
    /// <param name="Node">The node to remove.</param>
    /// <param name="Left">The number of nodes that remain afterwards.</param>
    internal sealed record EndNode(NodeInfo Node, int Left) : ScaleStep;

    /// <summary>
    /// Returns the next step; null if the cluster has the wanted size. Nodes are added before their shards and removed after
    /// them; the newest go first.
    /// </summary>
    public static ScaleStep? Next(ClusterInfo info, ScaleWish wish)
    {
        var (nodes, shards) = (info.Nodes, info.Shards);
        if (nodes.Count < wish.Nodes)
        {
            return new StartNodes(wish.Nodes);
        }

        if (shards.Count < wish.Shards)
        {
            // The new shard goes to the node with the fewest replicas. The number of leaderships comes second, because a node with many
            // replicas may lead none of them. The name breaks ties, so that a second controller chooses the same node.
            var leastBusy = nodes.OrderBy(static node => node.IsDrained).ThenBy(static node => node.Replicas)
                .ThenBy(static node => node.Leads).ThenBy(static node => node.Name, NodeOrder.Instance).First();
            return new AddShard(info.NextShard, leastBusy);
        }

        if (shards.Count > wish.Shards)
        {
            return new RemoveShard(shards.Max(static shard => shard.Number));
        }

        return nodes.Count <= wish.Nodes ? null : new EndNode(nodes.MaxBy(static node => node.Name, NodeOrder.Instance)!, nodes.Count - 1);
    }
}
