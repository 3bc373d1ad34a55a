using Flotilla.Shards.Admission.Quotas;
using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Admission.Scripting;
using Flotilla.Shards.Admission.Writes;

namespace Flotilla.Shards.Admission;

/// <summary>
/// What a request waits for at a replica. A write passes the reasons from <see cref="Mode"/> to <see cref="Commit"/> in this order. The
/// names are the labels of a metric.
/// </summary>
public enum WaitReason
{
    /// <summary>Mode quorum or async is starting or ending, or the leader does not know yet which members respond.</summary>
    Mode,

    /// <summary>The mode does not support the request. A read index must confirm that the mode is still in force.</summary>
    Confirmation,

    /// <summary>A cache must evict first, or the writes in flight may fill the quota (<see cref="QuotaEnforcer"/>).</summary>
    Quota,

    /// <summary>Scripts in the write's slot are running or waiting (<see cref="ScriptQueues"/>).</summary>
    Scripts,

    /// <summary>A transaction holds one of the request's keys (for a write: <see cref="LockQueue"/>).</summary>
    Lock,

    /// <summary>The write is expensive, or follows an expensive write to the same slot (<see cref="HeavyWrites"/>).</summary>
    Heavy,

    /// <summary>The write goes into the next entry, which waits for the disk or for earlier entries (<see cref="Proposals"/>).</summary>
    Proposal,

    /// <summary>The write is in the log, and waits until it is committed, applied, and stored by all in-sync members.</summary>
    Commit,

    /// <summary>A read waits for its read index, or for its turn (<see cref="WaitingReads"/>).</summary>
    Read,

    /// <summary>A read, or a retry in mode quorum or async, needs a record from the disk.</summary>
    Disk,

    /// <summary>A read has met a record that has expired by the clock, and waits for a log entry that makes the expiry final.</summary>
    Expiry,

    /// <summary>In the modes quorum and async: the request waits for the voters.</summary>
    Registers,
}
