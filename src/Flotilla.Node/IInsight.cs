using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Node;

/// <summary>Carries questions to the other nodes and routers, and does not interpret them. Thread-safe.</summary>
public interface IInsightCalls
{
    /// <summary>The processes with which this one has a stream. Routers have none with each other.</summary>
    IEnumerable<NodeId> Connected { get; }

    /// <summary>Sets what answers the questions of others, on the thread pool. An empty answer is a refusal.</summary>
    void Serve(Func<ReadOnlyMemory<byte>, Task<byte[]>> answer);

    /// <summary>Asks once. The answer is empty if none came in time.</summary>
    Task<ReadOnlyMemory<byte>> QueryAsync(NodeId process, ReadOnlyMemory<byte> question, int timeoutMs);
}

/// <summary>Reads many records of the replicas here, without their loops and caches. Thread-safe.</summary>
public interface IBulkReads
{
    /// <summary>
    /// Passes the applied records and the slots of a shard to a function that may block. One read runs at a time, followed by a pause of
    /// the same length. Returns null if no local replica serves the shard, too many reads wait, the disk fails, or time runs out.
    /// </summary>
    Task<T?> ReadAsync<T>(ShardId shard, Func<IRecordView, SlotSet, T> read, int timeoutMs)
        where T : class;
}

/// <summary>Learns which keys a client's request names.</summary>
public interface IRequestTrace
{
    /// <summary>Notes that the request reads or writes this key.</summary>
    void Note(ReadOnlyMemory<byte> key, bool isWrite);

    /// <summary>Notes that the request lists the keys with this prefix.</summary>
    void NoteListing(ReadOnlyMemory<byte> prefix);
}
