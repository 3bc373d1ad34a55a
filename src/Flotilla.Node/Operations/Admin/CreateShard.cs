using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>Asks a node to create a shard, with itself as the first voter. <see cref="AddShard"/> chooses the node.</summary>
/// <param name="Node">The node that the sender means to call.</param>
internal sealed record CreateShard(NodeId Node) : AdminRequest
{
    /// <inheritdoc/>
    public override Receiver Receiver => Receiver.Node;

    /// <inheritdoc/>
    public override async Task<AdminReply> HandleAsync(AdminContext context)
    {
        var cluster = context.Cluster;
        var shard = context.Shard;
        if (Node != cluster.Self)
        {
            return new(ChangeCode.WrongNode, $"node {cluster.Self} answers here, not {Node}");
        }

        if (context.Services.OnlyShard is { } only && only != shard)
        {
            return new(ChangeCode.OtherShard, $"Node {Node} was started for shard {only} only. Start another node for shard {shard}.");
        }

        var reachesMajority = await context.Services.Gossip.Comparisons.CatchUpAsync();

        // The sender has checked the number too, but may know less than this node. If this node has itself created the shard,
        // the request is a retry, and is not refused.
        var known = cluster.Table.Of(shard);
        if (known is not null && known.Hosted?.Genesis.Voters.Contains(Node) != true)
        {
            return new(ChangeCode.Refused, AddShard.ExistsAlready(known));
        }

        if (cluster.IsRetired(shard))
        {
            return new(ChangeCode.Refused, AddShard.WasRemoved(shard));
        }

        // The sender may reach this node although the other nodes don't. They would not learn of the shard, and could remove this
        // node together with the shard's only replica.
        if (known is null && !reachesMajority)
        {
            return new(ChangeCode.Unreachable, $"Node {Node} reaches no majority of any shard, so it can't create shard {shard} now.");
        }

        return context.Services.Replicas.Host.Create(shard) is null
            ? new(ChangeCode.Unreachable, "the node is stopping, or its disk is full: see its log")
            : new(ChangeCode.Done);
    }
}
