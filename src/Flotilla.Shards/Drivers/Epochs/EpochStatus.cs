using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Drivers.Epochs;

/// <summary>
/// The phase of a register epoch, as one replica sees it. A <em>register epoch</em> is a period in which the shard serves requests without
/// its Raft log, in the leaderless mode quorum or async. Each key is then replicated on its own, as a <em>register</em>. Each voter then
/// keeps new writes in an <em>overlay</em>, on top of the frozen state from the log.
/// </summary>
public enum EpochPhase
{
    /// <summary>No epoch runs: the log serves.</summary>
    Closed = 0,

    /// <summary>The log entry that opens the epoch is proposed, or is applied but not durable here yet.</summary>
    Opening = 1,

    /// <summary>The registers serve.</summary>
    Open = 2,

    /// <summary>The registers serve, and the epoch is about to be sealed. Only the leader reports this.</summary>
    Sealing = 3,

    /// <summary>The epoch is sealed, so it takes no more requests. The overlays are being merged into the log's state.</summary>
    Merging = 4,
}

/// <summary>The register epoch of a shard, for operators.</summary>
/// <param name="Mode">The intended mode.</param>
/// <param name="Kind">The kind of the running epoch; null if none runs.</param>
/// <param name="Phase">The phase of the epoch.</param>
/// <param name="Epoch">The id of the running epoch; the value for none if no epoch runs.</param>
/// <param name="Since">When the phase began, on the monotonic clock of this node.</param>
/// <param name="Missing">On the leader: the voters that it waits for or, after a forced switch, whose writes may be lost.</param>
/// <param name="Keys">The number of keys in this replica's overlay.</param>
/// <param name="Bytes">The size of this overlay, in bytes.</param>
public sealed record EpochStatus(
    ShardMode Mode, RegisterKind? Kind, EpochPhase Phase, RegisterEpoch Epoch, Instant Since,
    IReadOnlyList<NodeId> Missing, long Keys, long Bytes);

/// <summary>The progress of a switch of a shard's mode.</summary>
public enum SwitchState
{
    /// <summary>The shard is open in the requested mode.</summary>
    Done = 0,

    /// <summary>The switch continues by itself for some seconds. Repeat the call until it is done.</summary>
    UnderWay = 1,

    /// <summary>Nothing has begun, because some voters do not answer. Leaving async would lose the writes that only they hold.</summary>
    HeldUp = 2,

    /// <summary>This replica does not lead, or has not applied an entry of its term yet.</summary>
    NotLeader = 3,
}

/// <summary>The result of a request for another mode.</summary>
/// <param name="State">The progress.</param>
/// <param name="Phase">The phase of the shard.</param>
/// <param name="Missing">If held up, the voters that the switch waits for. Otherwise the voters that were not read when
/// async ended, whose writes may be lost.</param>
public sealed record SwitchOutcome(SwitchState State, EpochPhase Phase, IReadOnlyList<NodeId> Missing);
