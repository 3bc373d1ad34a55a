using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Moves;

/// <summary>The phase of a move at its source. It is in images, so it is explicit and append-only.</summary>
public enum OutgoingPhase : byte
{
    /// <summary>The source serves the slots and copies them.</summary>
    Copying = 1,

    /// <summary>Nobody serves the slots, or the target already does.</summary>
    Frozen = 2,

    /// <summary>The target has the slots, but does not know yet that the source has released them.</summary>
    Released = 3,

    /// <summary>The slots stay here, but the target does not know yet.</summary>
    Cancelled = 4,
}

/// <summary>The phase of a move at its target. It is in images, so it is explicit and append-only.</summary>
public enum IncomingPhase : byte
{
    /// <summary>The target takes chunks.</summary>
    Staging = 1,

    /// <summary>The target will accept the move once all data is staged, unless the source has it aborted before.</summary>
    Prepared = 2,

    /// <summary>The target owns the slots, or did before they moved on.</summary>
    Accepted = 3,

    /// <summary>The target will never get the slots by this move.</summary>
    Aborted = 4,
}

/// <summary>
/// A move of slots from this shard (the source) to another shard (the target). Part of the state machine, so only the state machine's
/// thread may use it.
/// </summary>
public sealed class OutgoingMove
{
    internal OutgoingMove(LogIndex begin, ShardId targetShard, GroupId target, SlotEpochs slots)
    {
        Begin = begin;
        TargetShard = targetShard;
        Target = target;
        Slots = slots;
    }

    /// <summary>The index of the Begin entry. Together with the group, it identifies the move.</summary>
    public LogIndex Begin { get; }

    /// <summary>The shard that will receive the slots.</summary>
    public ShardId TargetShard { get; }

    /// <summary>The target's group.</summary>
    public GroupId Target { get; }

    /// <summary>The slots with their epochs here; none once the move is over.</summary>
    public SlotEpochs Slots { get; internal set; }

    /// <summary>The phase of the move.</summary>
    public OutgoingPhase Phase { get; internal set; } = OutgoingPhase.Copying;

    /// <summary>The index of the entry that froze the slots; 0 before.</summary>
    public LogIndex FrozenAt { get; internal set; }

    /// <summary>The log time at the Freeze, in milliseconds since the Unix epoch.</summary>
    public long FrozenTimeMs { get; internal set; }

    /// <summary>The sessions at the Freeze; none unless the move is frozen.</summary>
    internal IReadOnlyList<CopiedSession> Sessions { get; set; } = [];

    /// <summary>Ends the move and keeps only its outcome.</summary>
    internal void End(OutgoingPhase outcome)
    {
        Phase = outcome;
        Slots = SlotEpochs.Empty;
        Sessions = [];
    }
}

/// <summary>
/// A move of slots from another shard (the source) to this shard (the target). The data arrives in chunks and is <em>staged</em>: stored,
/// but not served until the move is accepted. Part of the state machine, so only the state machine's thread may use it.
/// </summary>
public sealed class IncomingMove
{
    internal IncomingMove(MoveId id, ShardId sourceShard)
    {
        Id = id;
        SourceShard = sourceShard;
    }

    /// <summary>The move.</summary>
    public MoveId Id { get; }

    /// <summary>The shard that gives the slots; 0 if the move was aborted before it was known here.</summary>
    public ShardId SourceShard { get; }

    /// <summary>The phase of the move.</summary>
    public IncomingPhase Phase { get; internal set; }

    /// <summary>Whether the move is still undecided.</summary>
    public bool IsUndecided => Phase is IncomingPhase.Staging or IncomingPhase.Prepared;

    /// <summary>The attempt whose data the target takes.</summary>
    public MoveAttempt Attempt { get; internal set; }

    /// <summary>The number of staged chunks of that attempt.</summary>
    public uint Chunks { get; internal set; }

    /// <summary>The slots with their epochs at the source; none once the move is decided.</summary>
    public SlotEpochs Slots { get; internal set; } = SlotEpochs.Empty;

    /// <summary>The slots, split by the sessions that serve them; none once the move is decided.</summary>
    internal IReadOnlyList<SlotSet> Lineages { get; set; } = [];

    /// <summary>The digest of each slot's staged data, by the slot's index. Computed from the records, so not in images.</summary>
    internal UInt128[] Digests { get; set; } = [];

    /// <summary>
    /// An upper bound for the keys of staged records, so a higher key needs no disk lookup. Null if this replica knows no bound. It may
    /// differ between replicas.
    /// </summary>
    internal byte[]? HighestKey { get; set; }

    /// <summary>The staged sessions.</summary>
    internal List<CopiedSession> Sessions { get; } = [];

    /// <summary>The number of staged records.</summary>
    public long StagedRecords { get; internal set; }

    internal UInt128 SessionsDigest()
    {
        UInt128 sum = 0;
        foreach (var session in Sessions)
        {
            sum += session.Digest();
        }

        return sum;
    }

    /// <summary>Ends the move and keeps only its outcome.</summary>
    internal void Decide(IncomingPhase outcome)
    {
        Phase = outcome;
        Attempt = default;
        Chunks = 0;
        Slots = SlotEpochs.Empty;
        Lineages = [];
        Digests = [];
        StagedRecords = 0;
        Sessions.Clear();
    }
}

/// <summary>The shard that received a slot when it last left this one.</summary>
/// <param name="Epoch">The slot's epoch there.</param>
/// <param name="Shard">That shard.</param>
/// <param name="Group">Its group.</param>
/// <param name="FrozenAt">The index of the entry that froze the slot here. Sessions that were opened here before no
/// longer serve the slot, even if it returns.</param>
public sealed record Departure(SlotEpoch Epoch, ShardId Shard, GroupId Group, LogIndex FrozenAt);
