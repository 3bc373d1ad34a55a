using Flotilla.Machines.Sockets;
using Flotilla.Raft;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Node;

/// <summary>What a node knows or finds out about the shards, without the calls of its gateway. Thread-safe.</summary>
public interface IShardProbes
{
    /// <summary>False once no shard has answered this node for 3 s, which is longer than a failover takes.</summary>
    bool CanServe { get; }

    /// <summary>Whether a node answers this one, and is not shutting down. Much cheaper than building the cluster status.</summary>
    bool TakesClients(NodeId node);

    /// <summary>Whether a request for a key may wait for long, because its shard has no leader or majority and does not answer.</summary>
    bool MayWait(ReadOnlySpan<byte> key);

    /// <summary>The format level and the replication of a slot's shard, as far as this node knows.</summary>
    ShardCapabilities CapabilitiesOf(Slot slot);

    /// <summary>The event loop that steps this node's replica of a slot's shard; null if the node has no such replica.</summary>
    EventLoop? LoopOf(Slot slot);

    /// <summary>Begins reads at the local replicas; null while a shard does not answer. The caller must check permissions.</summary>
    ILocalReads? BeginReads();

    /// <summary>The latest start that this node knows for reads at a slot's shard.</summary>
    ReadStart StartOfReads(Slot slot);

    /// <summary>Remembers a start that a shard has reported, for the case that this node has no replica of the shard.</summary>
    void NoteStartOfReads(ReadStart start);

    /// <summary>A shard's records outside Redis databases, and those with an expiry; null if no replica here votes.</summary>
    (long Keys, long Expiring, IReadOnlyList<DatabaseSize> Databases)? CountKeys(ShardId shard);

    /// <summary>
    /// How many replicas have every write that was acknowledged before this call, in the shard where they are fewest. Asks the voters if
    /// the shard's mode promises fewer than wanted.
    /// </summary>
    /// <param name="wanted">The number that is enough.</param>
    /// <param name="timeoutMs">How long a voter may take; 0 to ask none.</param>
    Task<int> CountCopiesAsync(long wanted, int timeoutMs);
}
