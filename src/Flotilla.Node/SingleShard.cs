using Flotilla.Contracts;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Node;

/// <summary>
/// A process for one shard, as <c>flotilla shard</c> starts it. It is a node like any other, but is added to no other shard.
/// Only operators add or remove members of its shard.
/// </summary>
/// <remarks>This type is outside <c>Compatibility/</c> because lower layers read it through <see cref="NodeOptions"/>.</remarks>
/// <param name="Shard">The shard.</param>
/// <param name="Number">The number of this node in the shard, from 1. Node 1 begins the shard; the others are added to it.</param>
/// <param name="Peers">
/// HTTP addresses of nodes of other shards. Node 1 asks them for their cluster before it begins a new one, so that shards started
/// one by one form one cluster. May be empty.
/// </param>
public sealed record SingleShard(ShardId Shard, int Number, IReadOnlyList<HostPort> Peers)
{
    /// <summary>The first shard of a cluster. It begins with all slots.</summary>
    public static ShardId First { get; } = new(1);

    /// <summary>The node begins its shard instead of being added to it.</summary>
    public bool IsFirst => Number == 1;

    /// <summary>The node's name: the shard's number and its own, such as <c>2-1</c>.</summary>
    public NodeId Name => NameOf(Shard, Number);

    /// <summary>The name of a node of a shard.</summary>
    public static NodeId NameOf(ShardId shard, int number) => new($"{shard.Value}-{number}");
}
