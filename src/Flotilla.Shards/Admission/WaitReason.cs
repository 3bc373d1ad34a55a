using Flotilla.Shards.Admission.Quotas;
using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Admission.Scripting;
using Flotilla.Shards.Admission.Writes;

namespace Flotilla.Shards.Admission;

/// <summary>What a request waits for at a replica. A write meets the first ones in this order. The names are labels of a metric.</summary>
public enum WaitReason
{
    /// <summary>Its way is unknown: a register epoch begins or ends, or the leader does not know yet which members answer.</summary>
    Mode,

    /// <summary>The mode does not support it. A read index must confirm that the mode is still in force.</summary>
    Confirmation,

    /// <summary>A cache must evict first, or the writes under way may fill its quota (<see cref="QuotaEnforcer"/>).</summary>
    Quota,

    /// <summary>Scripts of its slot run or wait (<see cref="ScriptQueues"/>).</summary>
    Scripts,

    /// <summary>A transaction holds one of its keys (for a write: <see cref="LockQueue"/>).</summary>
    Lock,

    /// <summary>It takes much work, or follows a write to its slot that does (<see cref="HeavyWrites"/>).</summary>
    Heavy,

    /// <summary>It goes into the next entry, which waits for the disk or for the entries before it (<see cref="Proposals"/>).</summary>
    Proposal,

    /// <summary>It is in the log, and not yet committed, applied, and held by all members in sync.</summary>
    Commit,

    /// <summary>A read waits for its read index, or for its turn (<see cref="WaitingReads"/>).</summary>
    Read,

    /// <summary>A read, or a request for the registers, needs a record from the disk.</summary>
    Disk,

    /// <summary>A read waits for an entry with the time, since a record has expired by the clock.</summary>
    Expiry,

    /// <summary>In the modes quorum and async: it waits for the voters.</summary>
    Registers,
}
