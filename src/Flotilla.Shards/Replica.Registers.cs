using System.Text;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Epochs;
using Flotilla.Shards.Moves;
using Flotilla.Shards.Image;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards;

/// <content>
/// <para>The register modes (docs/internals/registers.md). <c>RegisterHost</c> holds the registers and starts and ends epochs as
/// entries are applied. <c>EpochDriver</c> proposes these entries while this replica leads.</para>
/// <para><b>Only durable epochs are served.</b> The registers serve an epoch once its milestone is on disk. The milestone follows
/// its entries in the same log on disk, since an entry is applied in the flush that persists it or a later one. So at a
/// start the log holds all entries that the milestones stand for, all committed, and the replica applies them without asking
/// others. That is how an async replica can serve alone.</para>
/// <para>Membership changes, moves and backups need entries that an epoch forbids. Their callers must repeat the
/// request, and the epoch ends meanwhile.</para>
/// </content>
public sealed partial class Replica
{
    private ClockReading _clock;
    private EpochPhase _phase;
    private Instant _phaseSince;
    private bool _registersGoOn;
    private readonly ulong _registersAtStart; // persists in the log are numbered from here

    /// <summary>The state of the register epoch here.</summary>
    public EpochView Epoch
    {
        get
        {
            var state = _machine.Epochs.State;
            var overlay = _registers.Registers.Overlay;
            return new EpochView(
                Ownership.Mode, state.IsRunning ? state.Kind : null, _phase, state.Epoch, _phaseSince,
                Raft.Role == Role.Leader ? Missing : [], overlay.Count, overlay.Bytes);
        }
    }

    /// <summary>The voters of the running register epoch, as applied here; empty if none runs.</summary>
    public IReadOnlyList<NodeId> EpochVoters => _machine.Epochs.State.IsRunning ? _registers.Voters : [];

    /// <summary>Bytes of keys and values in the overlay here, which is about the size of a checkpoint.</summary>
    public long OverlayBytes => _registers.Registers.Overlay.Bytes;

    /// <summary>Receives a message from another voter of the register epoch.</summary>
    public void Receive(NodeId from, Incarnation incarnation, RegisterMessage message, ClockReading clock)
    {
        ArgumentNullException.ThrowIfNull(message);
        if (Raft.IsRolledBack || Raft.IsListening)
        {
            return; // This replica has lost items that others rely on, or does not know yet whether it has.
        }

        _registers.Receive(from, incarnation, message, Raft, clock);
    }

    /// <summary>Every <see cref="ReplicaOutput.RegisterPersist"/> up to this one is durable.</summary>
    public void RegistersPersisted(PersistNumber number, ClockReading clock)
    {
        Raft.RegistersPersisted(_registersAtStart + number.Value);
        _registers.Persisted(number, clock);
    }

    /// <summary>
    /// The complete register state for the disk, in O(1). Any thread may read it. Call this after a <see cref="Flush"/> and
    /// before other input. Then it contains all persists up to its number. These were handed out, but may not be durable yet.
    /// </summary>
    public RegisterCheckpoint TakeRegisterCheckpoint() => _registers.Registers.TakeCheckpoint();

    /// <summary>
    /// Switches the shard to another mode: ends the running register epoch, if any, and opens a new one if the mode
    /// needs it. Repeat the call until it returns done, also at a new leader, since only completed steps are remembered.
    /// </summary>
    /// <param name="mode">The new mode.</param>
    /// <param name="force">When leaving async: continue with a majority if voters do not answer. Writes that only they
    /// hold are lost.</param>
    /// <param name="clock">The time.</param>
    public SwitchOutcome SwitchMode(ShardMode mode, bool force, ClockReading clock)
    {
        var state = Raft.Role == Role.Leader && _machine.LastTerm == Raft.Term
            ? _epochs.Switch(mode, force, _machine, clock.Now)
            : SwitchState.NotLeader;
        return new SwitchOutcome(state, _phase, state switch
        {
            SwitchState.NotLeader => [],
            SwitchState.Done => Missing,
            _ => _epochs.Missing,
        });
    }

    /// <summary>
    /// Requests entries that a register epoch forbids. The leader ends the epoch and opens none for a while. Repeat the call
    /// until the entries are in the log. In async the epoch ends only while every voter answers. No effect at followers.
    /// </summary>
    public void WishForLog() => _epochs.WishForLog();

    /// <summary>
    /// Restarts a register epoch, if it still runs, because its overlay takes too much memory somewhere. In async it
    /// ends only while every voter answers. Repeat the call until the epoch is over.
    /// </summary>
    public void RenewEpoch(RegisterEpoch epoch) => _epochs.Renew(epoch);

    /// <summary>
    /// The applied state for a backup, in O(1). Any thread may read it afterwards. Null while a register epoch runs, because the state
    /// lacks its writes; the leader then ends the epoch, so repeat the call there. Also null while this
    /// replica <see cref="IsPaused"/>.
    /// </summary>
    public StateImage? TakeBackup()
    {
        if (_machine.Epochs.State.IsRunning)
        {
            _epochs.WishForLog();
            return null;
        }

        return _machine.MayTakeImage ? TakeImage(forBackup: true) : null;
    }

    /// <summary>
    /// Notes the data directory under which a node was heard. If a node is heard only under another directory than
    /// the member's, it has lost its writes. Leaving async then no longer waits for it.
    /// </summary>
    public void HeardOf(NodeId node, Incarnation incarnation, ClockReading clock)
    {
        if (Raft.Role == Role.Leader && _machine.Epochs.State is { IsRunning: true, Kind: RegisterKind.Async })
        {
            _epochs.Heard(node, incarnation, Raft.IncarnationOf(node), clock.Now);
        }
    }

    // The voters that the switch waits for; otherwise those whose writes the previous switch may have lost.
    private IReadOnlyList<NodeId> Missing =>
        _epochs.Missing.Count > 0 || _machine.Epochs.State is { IsSealed: true } or { Lost.Count: 0 }
            ? _epochs.Missing
            : [.. _machine.Epochs.State.Lost.Select(static voter => new NodeId(voter))];

    private StateImage TakeImage(bool forBackup = false) =>
        _machine.TakeImage(ConfigurationCodec.Encode(Raft.ConfigurationAt(_machine.LastApplied)), forBackup);

    // Milestones stand for committed entries, and follow them on disk.
    private static RaftRecovery CommittedThrough(RaftRecovery recovered, EpochMilestones milestones)
    {
        var last = LogIndex.Max(recovered.LastIndex, recovered.Snapshot?.Index ?? LogIndex.Zero);
        if (milestones.Through > last.Value)
        {
            throw new ArgumentException(
                $"The log ends with entry {last}, and the registers' milestones stand for entries up to {milestones.Through}.",
                nameof(recovered));
        }

        var commit = LogIndex.Max(recovered.HardState.Commit, new LogIndex(milestones.Through));
        return recovered with { HardState = recovered.HardState with { Commit = commit } };
    }

    private ChangeOutcome WishIfHeld(ChangeOutcome outcome)
    {
        if (outcome == ChangeOutcome.HeldBack && _machine.Epochs.State.IsRunning)
        {
            _epochs.WishForLog();
        }

        return outcome;
    }

    private void NoteEpoch(EpochState before, ClockReading clock)
    {
        if (_machine.LastEpochChange == EpochChange.Ended)
        {
            SettleHeldRetries();
        }

        if (_machine.LastEpochChange != EpochChange.None)
        {
            _registers.Applied(before, _machine, Raft, clock);
        }
    }

    private bool DriveEpochs(ClockReading clock)
    {
        _clock = clock;
        if (_registers.IsOpen && _machine.Epochs.State.Kind == RegisterKind.Async)
        {
            Raft.EndCheck(); // This replica serves alone, and must not stop when another node starts.
        }

        DivertReads(clock);
        var proposed = _epochs.Step(_machine, Raft, _registers, clock);

        // Heartbeats show which members are in sync. Requests to the registers need no log.
        Raft.StaysAwake = _writes.Count + _heavy.Count + _reads.Count + _held.Count + _unsupported.Count > 0
            || Ownership.HasMoves || Modes.InSyncGate.Holds(Ownership) || _epochs.IsBusy;
        return proposed;
    }

    // Called once per flush, so that its items go to disk together. Effects of the answers follow in the next flush, which comes at once.
    private void TakeRegisterEffects(ClockReading clock)
    {
        var more = false;
        foreach (var effect in _registers.Registers.TakeEffects())
        {
            switch (effect)
            {
                case RegisterEffect.Persist persist:
                    _output.RegisterPersist = persist;
                    break;
                case RegisterEffect.Send send:
                    if (!Raft.IsRolledBack && _registers.Address(send, Raft) is { } addressed)
                    {
                        _output.RegisterSends.Add(addressed);
                    }

                    break;
                case RegisterEffect.Answered answered:
                    Answer(_registers.End(answered.Call), answered.Answer);
                    break;
                case RegisterEffect.Merged merged:
                    _epochs.ReceiveMerged(merged);
                    more |= _epochs.HasPart;
                    break;
                default:
                    throw new InvalidOperationException($"Nobody does {effect.GetType().Name}.");
            }
        }

        _registersGoOn = more || MayRouteHeld(clock.Now);
        Note(clock.Now);
    }

    private void Answer(RegisterCall call, RegisterAnswer answer)
    {
        switch (answer)
        {
            case RegisterAnswer.NotOpen when call.Retry is not null:
                // Definite: no attempt under this name took effect or will. Several attempts may be under way, and each
                // would become a write of its own here. So the gateway starts anew, once.
                _output.Answer(call, CommandResult.Of(ResultCode.InOtherMode));
                break;
            case RegisterAnswer.NotOpen:
                _held.Add(call); // The request certainly had no effect. It waits for the next open way.
                break;
            case RegisterAnswer.Written written:
                _output.Answer(call,
                    call.Command.Kind == CommandKind.Delete
                        ? CommandResult.Of(ResultCode.Ok)
                        : new CommandResult(ResultCode.Ok, written.Version, default));
                break;
            case RegisterAnswer.Named named:
                _output.Answer(call, NamedAnswer.Named(named.Name));
                break;
            case RegisterAnswer.Found { Item: var item }:
                _output.Answer(call, new CommandResult(ResultCode.Ok, item.Stamp.Version, item.Value) { ExpiresAtMs = item.ExpiresAtMs });
                break;
            case RegisterAnswer.Page page:
                var records = page.Items.Select(static item => new Data.Record(item.Key, item.Value, item.Stamp.Version, item.ExpiresAtMs));
                _output.Pages.Add((call.Id, new ScanPage(ResultCode.Ok, [.. records], page.More) { Slots = Ownership.Slots.Slots }));
                break;
            case RegisterAnswer.NotOwner:
                _output.Answer(call, _machine.SlotRefusal(Slot.Of(call.Command.Key.Span), stale: false)
                    ?? CommandResult.Of(ResultCode.NotOwner));
                break;
            case RegisterAnswer.NoRoom { Full: var full }:
                _output.Answer(call, new CommandResult(ResultCode.NoRoom, default,
                    Encoding.ASCII.GetBytes(string.Join(" and ", full.Select(voter => _registers.Voters[voter.Number])))));
                break;
            case RegisterAnswer.Overloaded { IsBusy: true }:
                _output.Answer(call, Busy.Of(BusyCause.Queue));
                break;
            case RegisterAnswer.Indeterminate unclear:
                _output.Answer(call, NamedAnswer.Unclear(unclear.Name));
                break;
            default:
                _output.Answer(call, CommandResult.Of(answer switch
                {
                    RegisterAnswer.Absent => ResultCode.NotFound,
                    RegisterAnswer.NoQuorum => ResultCode.NoQuorum,
                    RegisterAnswer.Overloaded => ResultCode.Overloaded,
                    _ => throw new InvalidOperationException($"{answer.GetType().Name} is no answer."),
                }));
                break;
        }
    }

    private void Note(Instant now)
    {
        var state = _machine.Epochs.State;
        var phase = state.IsSealed ? EpochPhase.Merging
            : !state.IsRunning ? _epochs.IsOpening ? EpochPhase.Opening : EpochPhase.Closed
            : _epochs.IsSealing ? EpochPhase.Sealing
            : _registers.IsOpen || !_registers.HasPartIn(state) ? EpochPhase.Open : EpochPhase.Opening;
        if (phase != _phase)
        {
            (_phase, _phaseSince) = (phase, now);
        }
    }

    private LogIndex? ProposeEpochStep(byte[] payload) =>
        Raft.Propose(EntryKind.Command, payload, _now, out var index) == ProposeOutcome.Accepted ? index : null;

    private LogIndex? ProposeMode(ShardMode mode)
    {
        var stampMs = _logClock.Stamp(_clock);
        if (Raft.Propose(EntryKind.Command, ShardLogCodec.Encode(stampMs, new ShardLogEntry.SetMode(mode)), _now, out var index)
            != ProposeOutcome.Accepted)
        {
            return null;
        }

        _lastProposed = (index, Raft.Term, stampMs);
        _logClock.Saw(stampMs, _now);
        return index;
    }
}
