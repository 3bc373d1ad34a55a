using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests;

/// <summary>
/// Why a command did not simply succeed, for cases in which its <see cref="ResultCode"/> is not specific enough.
/// <para>Several reasons concern the <em>register modes</em>, quorum and async, in which writes bypass the log. A period in such a mode is
/// a <em>register epoch</em>. A <em>stretch</em> is a period in which a slot stays on one shard and its writes go through the log.</para>
/// </summary>
public closed record Reason
{
    /// <summary>
    /// The slot has gone to another shard. That is a hint, since it may have moved on. Of two hints for a slot, the one with the higher
    /// epoch is newer. So a gateway that follows the highest epoch never goes in circles.
    /// </summary>
    /// <param name="Epoch">The slot's epoch at that shard.</param>
    /// <param name="Shard">The shard.</param>
    /// <param name="Group">The shard's group.</param>
    public sealed record Moved(SlotEpoch Epoch, ShardId Shard, GroupId Group) : Reason;

    /// <summary>
    /// The slot is frozen, and goes to this shard unless the move is aborted. A gateway may prepare for that, but must not send requests
    /// there, since the shard may never own the slot.
    /// </summary>
    public sealed record Moving(SlotEpoch Epoch, ShardId Shard, GroupId Group) : Reason;

    /// <summary>The attempt of a transaction, or a read, must begin again, and has changed nothing. Clients never see this.</summary>
    /// <param name="Floor">The lowest attempt number that the shard still accepts; 0 if it does not matter.</param>
    public sealed record Conflict(ulong Floor = 0) : Reason;

    /// <summary>The shard was too busy to run the request. A retry may succeed.</summary>
    public sealed record Busy(BusyCause Cause) : Reason
    {
        /// <summary>The error message for clients.</summary>
        public string Text => Cause switch
        {
            BusyCause.Scripts =>
                "the request timed out (--request-timeout) while scripts of its slot or database ran, or waited for the disk. "
                + "Nothing was written. Send fewer or shorter scripts",
            BusyCause.LargeWrites => "the request timed out (--request-timeout) while large writes of its shard took their turns. "
                + "Nothing was written. Send fewer of them at once",
            BusyCause.Checkpoint => "the request timed out (--request-timeout) while the leader's disk was behind with earlier writes. "
                + "Nothing was written. flotilla status shows whether that disk fails",
            BusyCause.SlowRead => "the read timed out (--request-timeout) while it waited for the disk, or for earlier requests of its "
                + "shard. Send fewer requests at once, or give the nodes faster disks or more memory (--memory)",
            BusyCause.OutdatedScript => "keys that the script reads kept expiring or changing before its commit. Nothing was written",
            _ => "too many calls wait for this shard; nothing was written, try again a little later",
        };
    }

    /// <summary>The records that a batch names have more bytes than the smallest member can hold at once. No retry helps.</summary>
    public sealed record TooManyRecords(long MaxBytes) : Reason;

    /// <summary>These voters have no memory for more records. Their ids are joined by "and".</summary>
    public sealed record FullMemory(string Nodes) : Reason;

    /// <summary>The write would exceed a quota.</summary>
    /// <param name="Text">The error message for clients, which names the quota.</param>
    /// <param name="NeedsSpace">Whether the refusal lasts until records are deleted or the quota is raised. False if the shard may make
    /// space by itself, as it does in a quota that evicts.</param>
    public sealed record OverQuota(string Text, bool NeedsSpace = false) : Reason;

    /// <summary>In a register mode: these voters have full disks. Their ids are joined by "and".</summary>
    public sealed record FullDisks(string Nodes) : Reason;

    /// <summary>The responding node is out of space. Only that node knows whether it lacks disk space or memory.</summary>
    /// <param name="NeedsSpace">Whether disks are full, and the refusal lasts until someone frees space on them.</param>
    public sealed record NoSpaceHere(bool NeedsSpace = false) : Reason;

    /// <summary>A member that must hold every write does not answer.</summary>
    public sealed record SilentMember(NodeId Node) : Reason;

    /// <summary>The checksums of the shard's replicas differ, so it takes no writes.</summary>
    public sealed record ReplicasDiffer : Reason;

    /// <summary>A write to the registers may have taken effect, or may still do so. A retry must use this name.</summary>
    public sealed record Unclear(RegisterName Name) : Reason;

    /// <summary>The idempotency key is not valid at this wall time of the shard. An earlier attempt may have been executed.</summary>
    public sealed record KeyEnded(long LogTimeMs) : Reason;

    /// <summary>
    /// The idempotency key belongs to a stretch of the log that has ended (<c>LogKeys</c>). No attempt was executed or will be.
    /// </summary>
    /// <param name="Present">The epochs of the current stretch; none while a register epoch runs.</param>
    public sealed record StretchEnded(Version Present) : Reason;

    /// <summary>The shard now handles such requests on the other path: through its log instead of its registers, or the reverse.</summary>
    /// <param name="Stretch">If a register write arrived while the log is in use: the epochs of the log's current stretch. Otherwise
    /// none.</param>
    public sealed record OtherPath(Version Stretch) : Reason;

    /// <summary>
    /// No command of a Redis batch has run, so the batch may be resent under a new write ID. See <see cref="CommandResult.ReasonOfBatch"/>.
    /// </summary>
    public sealed record NotRun(NotRunCause Cause) : Reason;
}
