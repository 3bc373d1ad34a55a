using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Scripts;
using Flotilla.Shards.Admission;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Drivers.Recovery;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Modes;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// A replica's interface for slot moves (docs/internals/sharding.md). A <em>move</em> transfers slots, with their records, from a source
/// shard to a target shard. The node passes in requests and the messages of other shards, and this class proposes the resulting
/// <em>steps</em>: the log entries that advance a move, such as Begin, Freeze and Accept.
/// <para>A <em>register epoch</em> is a period in which the shard serves requests without its Raft log, in the leaderless mode quorum or
/// async. No move can proceed during an epoch, so a request for a step first ends the epoch.</para>
/// </summary>
public sealed class ReplicaMoves : ReplicaPart
{
    private const int MaxHeldMessages = 16;

    private readonly MoveHost _host;
    private readonly EpochDriver _epochs;
    private readonly SyncModes _modes;
    private readonly CapacityRules _capacity;
    private readonly LockQueue _locks;
    private readonly List<MoveMessage> _heldMessages = []; // They wait for a register epoch to end; at most one for each move.

    internal ReplicaMoves(
        ReplicaContext context, MoveHost host, EpochDriver epochs, SyncModes modes, CapacityRules capacity, LockQueue locks)
        : base(context)
    {
        _host = host;
        _epochs = epochs;
        _modes = modes;
        _capacity = capacity;
        _locks = locks;
    }

    /// <summary>The slots that the ring assigns to this shard; it postpones offers of others. All slots until this is set.</summary>
    public SlotSet DesiredSlots
    {
        get => _host.DesiredSlots;
        set => _host.DesiredSlots = value;
    }

    /// <summary>
    /// The slots that have no owner with a leader and a majority. A recovery may need the records that they have left here, so these are
    /// not purged. None until this is set.
    /// </summary>
    public SlotSet SlotsAtRisk
    {
        get => _host.SlotsAtRisk;
        set => _host.SlotsAtRisk = value;
    }

    /// <summary>Whether the shard is so large that a move should scan it only once.</summary>
    public bool IsCostlyToScan => Machine.Records.Bytes >= Options.Moves.LargeShardBytes;

    /// <summary>Whether slots are leaving a large shard, so that a new leader would have to scan it again.</summary>
    public bool HasCostlyScan => IsCostlyToScan && !Ownership.Leaving.IsEmpty;

    /// <summary>
    /// Whether moves need a budget from the rate limiter (<see cref="AllowMoveBytes"/>): this replica leads, and sends slots, receives them
    /// from another node, or deletes the records of slots that have left.
    /// </summary>
    public bool NeedsAllowance =>
        Leads && Machine.LastTerm == Raft.Term && Ownership.State != ShardState.Retired
        && (!Ownership.Leaving.IsEmpty || !Ownership.ToPurge.IsEmpty || _host.StagesForOtherNodes);

    /// <inheritdoc cref="MoveDriver.HoldsWrites"/>
    internal bool HoldsWrites => _host.HoldsWrites;

    internal Instant NextDeadline => _host.NextDeadline;

    /// <summary>
    /// Proposes a step at the next flush. The node may ask for Begin, Cancel, SetState, SetRing, SetAccess, Renew, and
    /// what <see cref="MissedMoves"/> and <see cref="SlotRepair"/> return; the replica proposes all others itself.
    /// </summary>
    /// <returns>
    /// False if this replica does not lead, or if its log can't contain the step yet.
    /// <see cref="Ownership"/> shows whether the step had an effect; repeat the request if not. While a register epoch
    /// runs, the request ends the epoch instead. Only SetAccess is proposed during epochs too.
    /// </returns>
    public bool Propose(ShardLogEntry step)
    {
        if (!LogCanContain(step))
        {
            return false;
        }

        if (!Machine.Epochs.State.IsRunning || step is ShardLogEntry.SetAccess)
        {
            return _host.Request(step);
        }

        _epochs.WishForLog();
        return Leads;
    }

    /// <summary>
    /// Receives a message about a move from the leader of another shard. If the message needs a log entry while a
    /// register epoch runs, the epoch ends. The replica keeps a few such messages until then, because the sender may
    /// repeat them so rarely that the next epoch runs already.
    /// </summary>
    public void Receive(MoveMessage message)
    {
        ArgumentNullException.ThrowIfNull(message);
        if (Context.IsConverting)
        {
            return; // The sender repeats the message.
        }

        if (Machine.Epochs.State.IsRunning && NeedsLogEntry(message))
        {
            _epochs.WishForLog();
            _ = _heldMessages.RemoveAll(held => held.Id == message.Id);
            if (Leads && _heldMessages.Count < MaxHeldMessages)
            {
                _heldMessages.Add(message);
            }
        }
        else
        {
            _host.Receive(message);
        }
    }

    /// <summary>What this replica has of each slot, for the repair after a recovery.</summary>
    /// <param name="source">Whether this replica has just been confirmed as the leader.</param>
    public SlotHoldings Holdings(HoldingsSource source) => SlotHoldings.Of(_host.Key, source, Machine) with
    {
        LogEnd = new(Raft.Log.LastTerm.Value, Raft.Log.LastIndex.Value),
        LostNodes = [.. Raft.Configuration.Lost],
    };

    /// <summary>The space that the records of a slot take, in bytes.</summary>
    public long BytesOf(Slot slot) => Machine.Store.Counts.BytesOf(slot);

    /// <summary>The bytes of the keys and values that are moving to a shard.</summary>
    public long BytesLeavingTo(ShardId target) =>
        Ownership.Outgoing.Where(move => move.TargetShard == target).Sum(move => Machine.Store.Counts.ContentBytesOf(move.Slots.Slots));

    /// <summary>The number of records in some slots.</summary>
    public long RecordsIn(SlotSet slots) => Machine.Store.Counts.Of(slots, ScanRequest.Nothing) ?? 0;

    /// <summary>Allows this many more bytes to be sent, staged or purged. The rate of these calls throttles moves.</summary>
    /// <returns>The bytes that were spent since the last call.</returns>
    public long AllowMoveBytes(long bytes) => _host.Allow(bytes, Options.MaxMoveAllowance);

    /// <summary>Ends the moves to a group that is permanently retired.</summary>
    public void TargetIsGone(GroupId group) => _host.TargetIsGone(group);

    /// <summary>The moves from this shard as its leader sees them; empty if this replica does not lead.</summary>
    public IReadOnlyList<MoveStatus> MoveStatus() => _host.Progress(Machine, Now);

    /// <summary>Wakes the moves that may wait for records. Called when records have been loaded from disk.</summary>
    internal void Fetched() => _host.Wake();

    /// <summary>Proposes the next steps. Runs after entries are applied, so that they follow at once. True if it proposed one.</summary>
    /// <param name="checkpointsLag">Clients wait for the disk, so neither chunks nor purges may add to its work.</param>
    /// <param name="clock">The time.</param>
    internal bool Drive(bool checkpointsLag, ClockReading clock)
    {
        TakeHeldMessages();
        _host.HasMemory = _capacity.HasSpaceForMoves && !Raft.ReplicasDiffer && !checkpointsLag;
        _host.StampMs = Context.LogClock.Stamp(clock);

        // Moves wait while a log entry is only partly applied, except if that entry waits for the disk. Under load that may always be so,
        // and a move must use the records that it has loaded before the cache evicts them.
        var mayStep = Raft.AcceptsProposals && (!Machine.IsPaused || Context.Run.IsFetchingForCommand);
        var hasProposed = false;
        foreach (var step in _host.Step(Machine, Leads ? Raft.Term : null, mayStep, _modes.HeldByAll, Now, Output.Moves))
        {
            if (!MustWait(step, checkpointsLag))
            {
                hasProposed |= ProposeNow(step, clock);
            }
        }

        return hasProposed;
    }

    private bool LogCanContain(ShardLogEntry step) =>
        !Context.IsConverting && (step is not ShardLogEntry.RecoveryStep || Raft.Level >= FormatLevel.SlotRepair);

    // Whether a step can't be proposed now. Such a step is dropped, and requested again later.
    private bool MustWait(ShardLogEntry step, bool checkpointsLag) => step switch
    {
        // During a register epoch, any other step would have no effect.
        not ShardLogEntry.SetAccess when Machine.Epochs.State.IsRunning => true,

        // A Freeze would invalidate a backup snapshot.
        ShardLogEntry.Freeze when Now < _locks.HeldUntil => true,

        // While the replicas have diverged, a move would keep the leader's data, and delete the data of the other replicas.
        ShardLogEntry.Begin or ShardLogEntry.Freeze => Raft.ReplicasDiffer,

        ShardLogEntry.Purge => checkpointsLag,

        // The Accept would advance the log time, so records here would expire early. The source's next attempt compares the times again.
        ShardLogEntry.Accept accept => accept.LogTimeMs > _host.StampMs + ShardTime.StepMs,
        _ => false,
    };

    private bool ProposeNow(ShardLogEntry step, ClockReading clock)
    {
        if (step is ShardLogEntry.Freeze freeze && Ownership.OutgoingByBegin.TryGetValue(freeze.Move, out var move))
        {
            Drain(move.Slots.Slots, Now);
        }
        else if (step is ShardLogEntry.Renew && Machine.Transactions.HasParts)
        {
            Drain(Ownership.Slots.Slots, Now);
        }

        var stampMs = Context.LogClock.Stamp(clock);
        return Context.Propose(ShardLogCodec.Encode(stampMs, step), stampMs, Now) is not null;
    }

    // A Freeze or a Renew has no effect while a transaction is prepared in its slots, and is then repeated. So new transactions are refused
    // there for a while, to let the prepared ones end. If one of those is stuck, refusing others would not help.
    private void Drain(SlotSet slots, Instant now)
    {
        var isAnyStuck = Machine.Transactions.PartsIn(slots).Any(part => Machine.LogTimeMs - part.LogTimeMs >= 2 * part.Attempt.TimeoutMs);
        if (!isAnyStuck)
        {
            _locks.Drain(slots, now.PlusMs(2 * Options.Moves.RetryMs));
        }
    }

    // Whether a message can only be answered after a log entry. That applies only to new moves, because none was under way when
    // the epoch began. The floor is the source's log index up to which all its moves to this shard are known to be over.
    private bool NeedsLogEntry(MoveMessage message) =>
        message.Id.Begin > Ownership.FloorOf(message.Id.Source) && message switch
        {
            MoveMessage.Offer offer => offer.Slots.Slots.IsSubsetOf(_host.DesiredSlots),
            MoveMessage.GiveUp or MoveMessage.Over => true,
            _ => false,
        };

    // Passes on the messages that have waited for the register epoch to end. A replica that no longer leads drops them.
    private void TakeHeldMessages()
    {
        if (_heldMessages.Count == 0 || (Leads && Machine.Epochs.State.IsRunning))
        {
            return;
        }

        if (Leads)
        {
            foreach (var message in _heldMessages)
            {
                _host.Receive(message);
            }
        }

        _heldMessages.Clear();
    }
}
