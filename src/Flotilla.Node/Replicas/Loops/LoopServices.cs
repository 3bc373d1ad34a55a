using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Pacing;
using Flotilla.Node.Replicas.Records;
using Flotilla.Node.Replicas.Streams;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>The limits of one loop's inbox, separate for each kind.</summary>
/// <param name="Calls">Client requests, and the bytes of their keys and values.</param>
/// <param name="Messages">Raft messages, and their bytes.</param>
/// <param name="Registers">Register messages, and their bytes.</param>
internal readonly record struct LoopLimits(InboxBound Calls, InboxBound Messages, InboxBound Registers)
{
    /// <summary>
    /// Enough requests for bursts of small commands, but few enough to answer "overloaded" before they need much memory. Raft's
    /// windows already limit its messages (8 MiB a follower), so their limit only guards against a faulty peer. Register messages
    /// (the replication of the modes quorum and async) come from every voter, a few for each request that the voter has under way.
    /// </summary>
    public static LoopLimits Default => new(
        Calls: new(MaxItems: 32_768, MaxBytes: 64L << 20),
        Messages: new(MaxItems: 32_768, MaxBytes: 128L << 20),
        Registers: new(MaxItems: 131_072, MaxBytes: 128L << 20));
}

/// <summary>The parts of the node that a shard loop uses.</summary>
/// <param name="Wal">Writes the log.</param>
/// <param name="Outgoing">Reads the snapshots that leaders here stream to their followers.</param>
/// <param name="Incoming">Imports the snapshots that followers here receive as streams.</param>
/// <param name="Records">Reads records, and writes checkpoints.</param>
/// <param name="Heard">The heartbeats from other nodes.</param>
/// <param name="LoopLag">The event loop lag of this process and the others.</param>
/// <param name="Throttle">Receives the latencies of client requests.</param>
/// <param name="Host">Everything else that the loop needs from the node.</param>
internal sealed record LoopServices(
    WalWriter Wal, OutgoingStreams Outgoing, IncomingStreams Incoming, LocalRecords Records, HeardPulses Heard,
    LoopLagMonitor LoopLag, BulkThrottle Throttle, ILoopHost Host);
