using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Moves;
using Flotilla.Topology;

namespace Flotilla.Shards;

/// <content>Moves of slots between shards: what the node asks for, receives and sends (docs/internals/sharding.md).</content>
public sealed partial class Replica
{
    private const int MaxHeldMessages = 16;

    private readonly List<MoveMessage> _heldMessages = [];

    /// <summary>
    /// The shard's slots, moves and state, as applied here. Only for the replica's thread, and valid until the next flush.
    /// </summary>
    public Ownership Ownership => _machine.Ownership;

    /// <summary>The last renewal of versions, as applied here.</summary>
    public Renewal Renewal => _machine.Renewal;

    /// <summary>
    /// A recovery began that is not applied here yet. Until then neither watches nor stale reads see the records, because the last
    /// entries before it are doubtful (<see cref="Renewal"/>, 7).
    /// </summary>
    public bool AwaitsRecovery => Flotilla.Raft.Raft.RecoveredAtMs(LastTerm, Raft.Term) is not null;

    private bool MayRead => !AwaitsRecovery;

    /// <summary>The slots that the ring assigns to this shard; it postpones offers of others. All slots until this is set.</summary>
    public SlotSet MeantSlots
    {
        get => _moves.Meant;
        set => _moves.Meant = value;
    }

    /// <summary>
    /// Proposes a step at the next flush. The node may ask for Begin, Cancel, SetState, SetRing, SetAccess, Renew, and
    /// what <see cref="MissedMoves"/> returns; the replica proposes all others itself.
    /// </summary>
    /// <returns>
    /// False if this replica does not lead, or if its log can't contain the step yet (<see cref="FormatLevel.Ring"/>).
    /// <see cref="Ownership"/> shows whether the step had an effect; repeat the request if not. While a register epoch
    /// runs, the request ends the epoch instead. Only SetAccess is proposed during epochs too.
    /// </returns>
    public bool Propose(ShardLogEntry step)
    {
        if ((step is ShardLogEntry.SetRing && Raft.Level < FormatLevel.Ring)
            || (step is ShardLogEntry.SetAccess && Raft.Level < FormatLevel.Access)
            || (step is ShardLogEntry.Renew && Raft.Level < FormatLevel.Renewal)
            || (step is ShardLogEntry.Yield && Raft.Level < FormatLevel.Recovery))
        {
            return false;
        }

        if (!_machine.Epochs.State.IsRunning || step is ShardLogEntry.SetAccess)
        {
            return _moves.Ask(step);
        }

        _epochs.WishForLog();
        return Raft.Role == Role.Leader;
    }

    /// <summary>
    /// Receives a message about a move from the leader of another shard. If the message needs a log entry while a
    /// register epoch runs, the epoch ends. The replica keeps a few such messages until then, because the sender may
    /// repeat them so rarely that the next epoch runs already.
    /// </summary>
    public void Receive(MoveMessage message)
    {
        ArgumentNullException.ThrowIfNull(message);
        if (_machine.Epochs.State.IsRunning && WantsEntry(message))
        {
            _epochs.WishForLog();
            _ = _heldMessages.RemoveAll(held => held.Id == message.Id);
            if (Raft.Role == Role.Leader && _heldMessages.Count < MaxHeldMessages)
            {
                _heldMessages.Add(message);
            }
        }
        else
        {
            _moves.Receive(message);
        }
    }

    /// <summary>The room that the records of a slot take, in bytes.</summary>
    public long BytesOf(Slot slot) => _machine.Store.Counts.BytesOf(slot);

    /// <summary>The number of records in some slots.</summary>
    public long RecordsIn(SlotSet slots) => _machine.Store.Counts.Of(slots, ScanRequest.Nothing) ?? 0;

    /// <summary>A large slot is moving away. Another leader would have to send it again.</summary>
    public bool SendsLargeSlot =>
        !Ownership.Leaving.IsEmpty && Ownership.Leaving.Slots().Any(slot => _options.Moves.IsLarge(slot, _machine.Store));

    /// <summary>Allows this many more bytes to be sent to other shards, or purged. The rate of these calls throttles moves.</summary>
    public void AllowMoveBytes(long bytes) => _moves.Allow(bytes, _options.MaxMoveAllowance);

    /// <summary>The target's group is retired for ever, so moves to it end.</summary>
    public void TargetIsGone(GroupId group) => _moves.TargetIsGone(group);

    /// <summary>The moves from this shard as its leader sees them; empty if this replica does not lead.</summary>
    public IReadOnlyList<MoveStatus> MoveStatus() => _moves.Progress(_machine, _now);

    // No move was under way when the epoch began. So only these messages about new moves need an entry; the applied
    // state answers all others.
    private bool WantsEntry(MoveMessage message) =>
        message.Id.Begin > Ownership.FloorOf(message.Id.Source) && message switch
        {
            MoveMessage.Offer offer => offer.Slots.Slots.IsSubsetOf(_moves.Meant),
            MoveMessage.GiveUp or MoveMessage.Over => true,
            _ => false,
        };

    private void TakeHeldMessages()
    {
        if (_heldMessages.Count == 0 || (Raft.Role == Role.Leader && _machine.Epochs.State.IsRunning))
        {
            return;
        }

        foreach (var message in Raft.Role == Role.Leader ? _heldMessages : [])
        {
            _moves.Receive(message);
        }

        _heldMessages.Clear();
    }

    // Runs after entries are applied, so that the next step follows at once.
    private bool DriveMoves(ClockReading clock)
    {
        var proposed = false;
        TakeHeldMessages();
        _moves.HasMemory = !VotersAmong(Memory.Full).Any() && (Memory.LowOnDisk.Count == 0 || !VotersAmong(Memory.LowOnDisk).Any())
            && !Raft.ReplicasDiffer;

        // Writes may wait for the disk all the time, and a move must use its own records before they are evicted.
        var mayStep = Raft.AcceptsProposals && (!IsPaused || _machine.IsFetchingForCommand);
        foreach (var wanted in _moves.Step(
            _machine, Raft.Role == Role.Leader ? Raft.Term : null, mayStep, HeldByAll, clock.Now, _output.Moves))
        {
            var step = wanted;
            if (_machine.Epochs.State.IsRunning && step is not ShardLogEntry.SetAccess)
            {
                continue; // The step would have no effect now. It is requested again.
            }

            if (step is ShardLogEntry.Freeze && clock.Now < _locks.HeldUntil)
            {
                continue; // It would spoil the view of a backup, and is requested again.
            }

            if (step is ShardLogEntry.Begin or ShardLogEntry.Freeze && Raft.ReplicasDiffer)
            {
                continue; // The move would keep the leader's data, and delete those of the other side.
            }

            if (Raft.Level < FormatLevel.Newest && step is ShardLogEntry.Stage stage && Chunk.LevelOf(stage.Items) > Raft.Level)
            {
                continue; // The log can't contain the chunk yet. The source resends it, and all shards soon have the same level.
            }

            if (Raft.Level < FormatLevel.Renewal && step is ShardLogEntry.Accept accept)
            {
                step = accept with { Renewal = default }; // Versions may repeat, as after all recoveries below that level.
            }

            if (step is ShardLogEntry.Freeze freeze)
            {
                DrainFor(freeze, clock.Now);
            }

            var stampMs = _logClock.Stamp(clock);
            if (Raft.Propose(EntryKind.Command, ShardLogCodec.Encode(stampMs, step), clock.Now, out var index) == ProposeOutcome.Accepted)
            {
                proposed = true;
                _lastProposed = (index, Raft.Term, stampMs);
                _logClock.Saw(stampMs, clock.Now);
            }
        }

        return proposed;
    }
}
