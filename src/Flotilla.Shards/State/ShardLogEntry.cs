using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State;

/// <summary>
/// An entry of a shard's log that the cluster itself proposes, and no client: a step of a slot move, a change of the shard's mode, users or
/// quotas, or an eviction. A closed union. When a step is applied, the current state decides whether it has an effect. A step that is
/// repeated, late or from a replaced leader has none. So any step may be proposed at any time; docs/internals/sharding.md lists the usual
/// order for a move.
/// <para>In a move, the <em>source</em> shard gives slots to the <em>target</em> shard. The target <em>stages</em> the data, which means
/// that it stores the data without serving it yet. A slot's <em>epoch</em> rises with each new owner.</para>
/// </summary>
public closed record ShardLogEntry
{
    /// <summary>Source: begins a move of slots that it owns, and continues to serve them. The entry's index identifies the move.</summary>
    /// <param name="Source">The group of this log.</param>
    /// <param name="TargetShard">The shard that will receive the slots.</param>
    /// <param name="Target">The target's group.</param>
    /// <param name="Slots">The slots with their epochs here; not empty.</param>
    public sealed record Begin(GroupId Source, ShardId TargetShard, GroupId Target, SlotEpochs Slots) : ShardLogEntry;

    /// <summary>Source: cancels a move that is not frozen.</summary>
    public sealed record Cancel(LogIndex Move) : ShardLogEntry;

    /// <summary>Source: tells the next leader where to continue (<see cref="MoveJournal"/>). It changes no state.</summary>
    /// <param name="Move">The move.</param>
    /// <param name="Through">The target has the changes up to this entry. 0 withdraws the last bookmark.</param>
    /// <param name="From">The first key that the target may lack.</param>
    public sealed record Bookmark(LogIndex Move, LogIndex Through, ReadOnlyMemory<byte> From) : ShardLogEntry;

    /// <summary>Source: stops serving the move's slots, which no longer change.</summary>
    public sealed record Freeze(LogIndex Move) : ShardLogEntry;

    /// <summary>Source: the target has accepted, so the slots are gone.</summary>
    public sealed record Cede(LogIndex Move) : ShardLogEntry;

    /// <summary>Source: the target's log contains the Abort. The slots are served again, with their old epochs.</summary>
    public sealed record Unfreeze(LogIndex Move) : ShardLogEntry;

    /// <summary>Source: the target knows that the move is over, so the source drops it.</summary>
    public sealed record Close(LogIndex Move) : ShardLogEntry;

    /// <summary>Target: starts to receive a move, or starts again with a later attempt.</summary>
    /// <param name="Id">The move.</param>
    /// <param name="Attempt">The attempt. It has no effect unless it is newer than the last one.</param>
    /// <param name="SourceShard">The source.</param>
    /// <param name="Slots">The slots with their epochs at the source.</param>
    /// <param name="Lineages">The same slots, split by the sessions that serve them at the source; equal in all attempts.</param>
    public sealed record Receive(MoveId Id, MoveAttempt Attempt, ShardId SourceShard, SlotEpochs Slots, IReadOnlyList<SlotSet> Lineages)
        : ShardLogEntry;

    /// <summary>Target: stages a chunk, which is not served yet.</summary>
    /// <param name="Id">The move.</param>
    /// <param name="Attempt">The attempt that sent it; only the newest has an effect.</param>
    /// <param name="Number">The number of the chunk in this attempt, from 0. Only the next one has an effect.</param>
    /// <param name="Items">The chunk (<see cref="ChunkItem"/>). It must never change.</param>
    public sealed record Stage(MoveId Id, MoveAttempt Attempt, uint Number, ReadOnlyMemory<byte> Items) : ShardLogEntry;

    /// <summary>Target: promises that it will accept.</summary>
    public sealed record Prepare(MoveId Id, MoveAttempt Attempt) : ShardLogEntry;

    /// <summary>Target: takes over the slots, each with the epoch after the source's, if exactly the source's data is staged.</summary>
    /// <param name="Id">The move.</param>
    /// <param name="Attempt">The attempt that froze the slots, or a later one that sent the rest.</param>
    /// <param name="Chunks">The number of chunks that this attempt sent.</param>
    /// <param name="Digest">The digest of all data of the slots (<see cref="ItemDigest"/>).</param>
    /// <param name="LogTimeMs">The time of the source's Freeze, as a log time of the target.</param>
    public sealed record Accept(MoveId Id, MoveAttempt Attempt, uint Chunks, UInt128 Digest, long LogTimeMs) : ShardLogEntry
    {
        /// <summary>
        /// The source's last renewal of versions, which the target adopts if its own is older. Only its mode epoch and id are
        /// in the log.
        /// </summary>
        public Renewal Renewal { get; init; }

        /// <summary>The source's <see cref="ShardTime.ReachedMs"/> at the Freeze; 0 in old entries.</summary>
        public long ReachedWallMs { get; init; }
    }

    /// <summary>Target: will never accept this move, even if it does not know it.</summary>
    public sealed record Abort(MoveId Id) : ShardLogEntry;

    /// <summary>
    /// Target: all moves that this source began at or before the log index <c>Floor</c> are over at the source. The target drops their
    /// outcomes and never receives any of them again.
    /// </summary>
    public sealed record Settle(GroupId Source, LogIndex Floor) : ShardLogEntry;

    /// <summary>Source or target: deletes leftovers of slots that are not here, in one part of a walk over all records.</summary>
    /// <param name="Walk">The number of the walk, from 1.</param>
    /// <param name="From">The key that the walk has reached, empty at its start. With another key the step has no effect.</param>
    /// <param name="To">The key that the walk reaches with this step; empty at its end.</param>
    public sealed record Purge(uint Walk, ReadOnlyMemory<byte> From, ReadOnlyMemory<byte> To) : ShardLogEntry;

    /// <summary>Changes the state of the shard, if the change is allowed.</summary>
    public sealed record SetState(ShardState State) : ShardLogEntry;

    /// <summary>
    /// Sets the version of the ring for the shard's slots, and whether the shard pauses new moves. The version never decreases:
    /// a lower one only changes the pause.
    /// </summary>
    public sealed record SetRing(int Version, bool IsPaused) : ShardLogEntry;

    /// <summary>
    /// Changes the mode from the next entry on. If the old mode has no in-sync set, all members are in sync at first. With a register
    /// mode, the log works as in raft until an epoch opens. During an epoch the step has no effect, and the Seal names the next mode.
    /// </summary>
    public sealed record SetMode(ShardMode Mode) : ShardLogEntry;

    /// <summary>
    /// Removes a voter from the in-sync set, or adds it again (docs/operate/modes.md). The set only matters for
    /// acknowledgements; voters, elections and commits do not depend on it.
    /// </summary>
    public sealed record SetInSync(NodeId Node, bool IsIn) : ShardLogEntry;

    /// <summary>
    /// Replaces pages of the document of users and permissions. The step has an effect only if the resulting document has this version, the
    /// version is above the current one, and the shard is not retired. So if two changes are based on the same document, the second has no
    /// effect. The step also applies while a register epoch runs.
    /// </summary>
    /// <param name="Version">The version of the document afterwards.</param>
    /// <param name="Document">
    /// The new pages (<see cref="AccessPages"/>), at most <see cref="AccessPages.MaxChangeBytes"/>. Nothing here reads their content.
    /// </param>
    public sealed record SetAccess(ulong Version, ReadOnlyMemory<byte> Document) : ShardLogEntry;

    /// <summary>
    /// Begins new versions and watch positions (<see cref="Renewal"/>), unless the last renewal has the same id. From
    /// <see cref="FormatLevel.RenewedSlots"/> on, the step cancels the moves from here, and has no effect while slots are frozen or a
    /// transaction is prepared.
    /// </summary>
    /// <param name="Above">A mode epoch of the lost data that new versions must exceed, or 0.</param>
    /// <param name="Id">A random number that identifies the renewal, never 0.</param>
    public sealed record Renew(uint Above, ulong Id) : ShardLogEntry;

    /// <summary>Pauses the time of a slot for a script (<c>HeldSlots</c>).</summary>
    /// <param name="Slot">The slot.</param>
    /// <param name="UntilMs">The log time at which the hold ends at the latest. 0 ends an existing hold.</param>
    public sealed record Hold(Slot Slot, long UntilMs) : ShardLogEntry;

    /// <summary>
    /// Replaces the table of quotas by a newer one. In the modes quorum and async it has no effect, and neither has a switch to these
    /// while there are quotas.
    /// </summary>
    public sealed record SetQuotas(QuotaTable Table) : ShardLogEntry;

    /// <summary>Corrects the shard's wall time, and leaves its log time alone (<see cref="ShardTime"/>).</summary>
    /// <param name="OffsetMs">The log time minus the wall time, from this entry on.</param>
    public sealed record SetOffset(long OffsetMs) : ShardLogEntry;

    /// <summary>Evicts records under cache quotas (<c>Eviction</c>).</summary>
    /// <param name="Victims">The keys of the records, with the versions that the leader has seen.</param>
    public sealed record Evict(IReadOnlyList<(ReadOnlyMemory<byte> Key, Version Version)> Victims) : ShardLogEntry;

    /// <summary>Gives up slots that another shard owns under higher epochs (<c>MissedMoves</c>).</summary>
    /// <param name="OwnerShard">The shard that owns the slots.</param>
    /// <param name="Owner">The owner's group.</param>
    /// <param name="Slots">The slots with their epochs at the owner. Only slots that this shard has under a lower epoch are given
    /// up, or from <see cref="FormatLevel.SlotRepair"/> on also under the same epoch.</param>
    public sealed record Yield(ShardId OwnerShard, GroupId Owner, SlotEpochs Slots) : ShardLogEntry;

    /// <summary>
    /// A step of the repair of slots after a recovery (<see cref="RecoveryRules"/>). Only at format level
    /// <see cref="FormatLevel.SlotRepair"/> and above.
    /// </summary>
    public closed record RecoveryStep : ShardLogEntry;

    /// <summary>Begins a repair of the slots, as the entry of a forced recovery does.</summary>
    public sealed record BeginRecovery : RecoveryStep;

    /// <summary>Makes slots unconfirmed slots of this shard, with the records that the shard has of them, and ends their moves.</summary>
    /// <param name="Slots">The slots, with the epochs of this shard's copies. A slot that the shard owns keeps its epoch.</param>
    public sealed record Claim(SlotEpochs Slots) : RecoveryStep;

    /// <summary>Serves unconfirmed slots, under new epochs and with new versions (<see cref="Renewal"/>).</summary>
    /// <param name="Slots">The slots with their present epochs. With other epochs the step has no effect.</param>
    /// <param name="Above">The highest epoch that any shard knows for any slot.</param>
    public sealed record Confirm(SlotEpochs Slots, SlotEpoch Above) : RecoveryStep;

    /// <summary>Target: drops all moves from a source that no longer knows them, and the floor of that source.</summary>
    public sealed record ForgetMoves(GroupId Source) : RecoveryStep;

    /// <summary>Drops the moves to this shard from before its recovery, and lets the shard take part in moves again.</summary>
    public sealed record EndRecovery : RecoveryStep;
}
