using Flotilla.Raft;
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

    /// <summary>The key's shard lacks a leader or a majority, and does not answer. So a request may wait for long.</summary>
    bool MayWait(ReadOnlySpan<byte> key);

    /// <summary>The format level of the log that has a slot, as far as this node knows; 0 in a register mode.</summary>
    int LevelOf(Slot slot);

    /// <summary>Begins reads at the local replicas; null while a shard does not answer. The caller must check permissions.</summary>
    ILocalReads? BeginReads();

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
