using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Drivers.Epochs;

/// <summary>
/// What the leader of one term has under way to open or end a <em>register epoch</em>: a period in which the shard serves requests
/// without its Raft log, in the leaderless mode quorum or async. The log entry Seal stops the epoch. The leader then reads the writes that
/// the voters have made in the epoch, and <em>merges</em> them into the log.
/// </summary>
internal sealed class EpochLeadership(Term term)
{
    public Term Term => term;

    public EpochWork Work { get; set; } = EpochWork.None;

    /// <summary>The mode that an operator wants, and when that request expires.</summary>
    public (ShardMode Mode, bool Force, Instant Until)? Switch { get; set; }

    /// <summary>The last round of heartbeats; null if none is needed. Rounds go on from before a Seal until the epoch ends.</summary>
    public HeartbeatRound? Round { get; set; }

    /// <summary>The voters that did not respond in the previous round of heartbeats.</summary>
    public IReadOnlyList<NodeId> Silent => Round?.Silent ?? [];

    /// <summary>The epoch that the followers were notified of.</summary>
    public (RegisterEpoch Epoch, bool IsSealed) Reported { get; set; }

    /// <summary>Makes the driver wait until a step is applied. False if the step was not proposed.</summary>
    public bool Await(LogIndex? proposed, bool isOpen = false)
    {
        if (proposed is not { } step)
        {
            return false;
        }

        Work = new EpochWork.Awaiting(step, isOpen);
        return true;
    }

    /// <summary>Stops waiting if the awaited step is applied.</summary>
    public void NoteApplied(LogIndex applied)
    {
        if (Work is EpochWork.Awaiting awaiting && awaiting.Step <= applied)
        {
            Work = EpochWork.None;
        }
    }
}

/// <summary>A round of heartbeats, which shows who responds, and the voters that did not respond in the previous round.</summary>
internal readonly record struct HeartbeatRound(ulong Number, Instant At, IReadOnlyList<NodeId> Silent);

/// <summary>The one thing that a leader has under way. While it is idle, the applied state alone decides the next step.</summary>
internal closed record EpochWork
{
    public static EpochWork None { get; } = new Idle();

    public sealed record Idle : EpochWork;

    /// <summary>A step must be applied before the next decision. <c>IsOpen</c> is true if the step opens an epoch.</summary>
    public sealed record Awaiting(LogIndex Step, bool IsOpen) : EpochWork;

    /// <summary>Reads each voter's overlay (its writes of the sealed epoch), to merge them into the log part by part.</summary>
    public sealed record Reading(RegisterEpoch Epoch, Instant ProgressAt) : EpochWork
    {
        /// <summary>When a part of the merge was last proposed.</summary>
        public Instant ProgressAt { get; set; } = ProgressAt;

        /// <summary>The voters to read; null before the first request.</summary>
        public List<Voter>? Readers { get; set; }

        /// <summary>Voters that responded in earlier readings, but whose overlays could not be read to the end.</summary>
        public List<NodeId> Stalled { get; init; } = [];

        /// <summary>In async: the voters that are not read.</summary>
        public List<NodeId> Lost { get; set; } = [];

        /// <summary>A part of the merge that is not in the log yet.</summary>
        public RegisterEffect.Merged? Part { get; set; }
    }

    /// <summary>The last part of the merge is in the log, and names the unread voters. Applying it ends the epoch.</summary>
    public sealed record Merged(IReadOnlyList<NodeId> Lost) : EpochWork;
}
