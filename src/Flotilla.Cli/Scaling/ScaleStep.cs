namespace Flotilla.Cli.Scaling;

/// <summary>One step towards the wanted size. Repeating a step does no harm.</summary>
internal abstract record ScaleStep
{
    /// <summary>Run this many nodes.</summary>
    internal sealed record StartNodes(int Total) : ScaleStep;

    /// <summary>Add a shard at a node.</summary>
    internal sealed record AddShard(int Number, NodeLook At) : ScaleStep;

    /// <summary>Remove a shard; its slots go to the others.</summary>
    internal sealed record RemoveShard(int Number) : ScaleStep;

    /// <summary>Remove a node from a shard, which then gets a replica on another node.</summary>
    internal sealed record RemoveMember(NodeLook Node, int Shard) : ScaleStep;

    /// <summary>End a node without replicas.</summary>
    internal sealed record EndNode(NodeLook Node, int Left) : ScaleStep;

    /// <summary>
    /// Returns the next step; null if the cluster has the wanted size. Nodes are added before their shards and removed after
    /// them; the newest go first. A node leaves one shard at a time: <see cref="ScaleDecision"/> waits until the shard has a
    /// replica elsewhere. The number of replicas is taken from the other shards.
    /// </summary>
    public static ScaleStep? Next(ClusterLook look, ScaleWish wish)
    {
        var (nodes, shards) = (look.Nodes, look.Shards);
        if (nodes.Count < wish.Nodes)
        {
            return new StartNodes(wish.Nodes);
        }

        if (shards.Count < wish.Shards)
        {
            // Replicas count before leaders, because old nodes also lead nothing while the leaders are together.
            // Choose among equal nodes by name, so that a second controller asks for the same shard at the same node.
            var idle = nodes.OrderBy(static node => node.IsDrained).ThenBy(static node => node.Replicas)
                .ThenBy(static node => node.Leads).ThenBy(static node => node.Name, NodeOrder.Instance).First();
            return new AddShard(look.NextShard, idle);
        }

        if (shards.Count > wish.Shards)
        {
            return new RemoveShard(shards.Max(static shard => shard.Number));
        }

        if (nodes.Count <= wish.Nodes)
        {
            return null;
        }

        var last = nodes.MaxBy(static node => node.Name, NodeOrder.Instance)!;
        var remaining = shards.FirstOrDefault(shard => shard.Voters.Contains(last.Name, StringComparer.Ordinal));
        return remaining is not null ? new RemoveMember(last, remaining.Number) : new EndNode(last, nodes.Count - 1);
    }
}
