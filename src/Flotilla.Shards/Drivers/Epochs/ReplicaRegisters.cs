using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Admission;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Shards.State;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Drivers.Epochs;

/// <summary>
/// <para>A replica's interface for the leaderless modes quorum and async (docs/internals/registers.md). In these modes each key is
/// replicated on its own, as a <em>register</em>, and the Raft log is frozen. Such a period is a <em>register epoch</em>. Each voter keeps
/// the epoch's writes in an <em>overlay</em>, and the overlays are merged into the log when the epoch ends.</para>
/// <para>Log entries open and end an epoch. <c>EpochDriver</c> proposes them while this replica leads, and <c>RegisterHost</c> starts and
/// stops the registers when they are applied.</para>
/// <para><b>Only durable epochs are served.</b> A <em>milestone</em> is a record on disk which says that an epoch was opened, sealed or
/// ended. The registers serve an epoch once its milestone is durable. A milestone is written to the same file as the log entry that caused
/// it, and after that entry. So after a restart the log holds all entries behind the milestones, and they are known to be committed. The
/// replica applies them without asking other nodes, which is how an async replica can serve alone.</para>
/// <para>Membership changes, moves and backups need log entries that an epoch forbids. Such a request makes the leader end the epoch, and
/// the caller must repeat the request.</para>
/// </summary>
public sealed class ReplicaRegisters : ReplicaPart
{
    private readonly RegisterHost _host;
    private readonly ModeRouter _router;
    private readonly ulong _persistsAtStart; // How many persists (writes of registers to disk) the on-disk log had counted at startup.
    private ClockReading _clock;
    private EpochPhase _phase;
    private Instant _phaseSince;

    internal ReplicaRegisters(ReplicaContext context, RegisterHost host, ModeRouter router, ulong persistsAtStart)
        : base(context)
    {
        _host = host;
        _router = router;
        _persistsAtStart = persistsAtStart;
        Driver = new EpochDriver(Options, ProposeEpochStep, ProposeMode);
    }

    /// <summary>The state of the register epoch here.</summary>
    public EpochStatus Epoch
    {
        get
        {
            var state = Machine.Epochs.State;
            var overlay = _host.Registers.Overlay;
            return new EpochStatus(
                Ownership.Mode, state.IsRunning ? state.Kind : null, _phase, state.Epoch, _phaseSince,
                Leads ? Missing : [], overlay.Count, overlay.Bytes);
        }
    }

    /// <summary>The voters of the running register epoch, as applied here; empty if none runs.</summary>
    public IReadOnlyList<NodeId> EpochVoters => Machine.Epochs.State.IsRunning ? _host.Voters : [];

    /// <summary>Bytes of keys and values in the overlay here, which is about the size of a checkpoint.</summary>
    public long OverlayBytes => _host.Registers.Overlay.Bytes;

    /// <summary>Whether the registers here serve requests now. Then the state of the log does not matter for them.</summary>
    public bool ServesByRegisters => _router.Path == CallPath.Registers;

    internal EpochDriver Driver { get; }

    /// <summary>
    /// Whether this replica may hold the only copies of some writes: its overlay has writes of mode async, and it has not seen their epoch
    /// end. A forced switch may have skipped them.
    /// </summary>
    internal bool MayHoldOnlyCopies =>
        _host.Registers.Overlay.Count > 0 && Machine.Epochs.State is not { IsRunning: true, Kind: RegisterKind.Quorum };

    /// <summary>The last flush has left work (a part of the merge, or waiting requests), so the next flush is due at once.</summary>
    internal bool IsDue { get; private set; }

    internal Instant NextDeadline => Instant.Min(_host.NextDeadline, Driver.NextDeadline);

    // The voters that the switch waits for; otherwise those whose writes the previous switch may have lost.
    private IReadOnlyList<NodeId> Missing
    {
        get
        {
            var state = Machine.Epochs.State;
            var showsPreviousSwitch = Driver.Missing.Count == 0 && !state.IsSealed && state.Lost.Count > 0;
            return showsPreviousSwitch ? [.. state.Lost.Select(static voter => new NodeId(voter))] : Driver.Missing;
        }
    }

    /// <summary>Receives a message from another voter of the register epoch.</summary>
    public void Receive(NodeId from, Incarnation incarnation, RegisterMessage message, ClockReading clock)
    {
        ArgumentNullException.ThrowIfNull(message);
        if (Raft.IsRolledBack || Raft.IsListening)
        {
            return; // This replica has lost items that others rely on, or does not know yet whether it has.
        }

        _host.Receive(from, incarnation, message, Raft, clock);
    }

    /// <summary>Every <see cref="ReplicaOutput.RegisterPersist"/> up to this one is durable.</summary>
    public void RegistersPersisted(PersistNumber number, ClockReading clock)
    {
        Raft.RegistersPersisted(_persistsAtStart + number.Value);
        _host.Persisted(number, clock);
    }

    /// <summary>
    /// The complete register state for the disk, in O(1). Any thread may read it. Call this after a flush and before other input. Then the
    /// checkpoint contains all persists up to its number. Those persists were handed out, but may not be durable yet.
    /// </summary>
    public RegisterCheckpoint TakeRegisterCheckpoint() => _host.Registers.TakeCheckpoint();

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
        var state = Leads && Machine.LastTerm == Raft.Term
            ? Driver.Switch(mode, force, Machine, clock.Now)
            : SwitchState.NotLeader;
        return new SwitchOutcome(state, _phase, state switch
        {
            SwitchState.NotLeader => [],
            SwitchState.Done => Missing,
            _ => Driver.Missing,
        });
    }

    /// <summary>
    /// Requests entries that a register epoch forbids. The leader ends the epoch and opens none for a while. Repeat the call
    /// until the entries are in the log. In async the epoch ends only while every voter answers. No effect at followers.
    /// </summary>
    public void WishForLog() => Driver.WishForLog();

    /// <summary>
    /// Restarts a register epoch, if it still runs, because its overlay takes too much memory somewhere. In async it
    /// ends only while every voter answers. Repeat the call until the epoch is over.
    /// </summary>
    public void RenewEpoch(RegisterEpoch epoch) => Driver.Renew(epoch);

    /// <summary>
    /// Notes the data directory under which a node was heard. If a node is heard only under another directory than
    /// the member's, it has lost its writes. Leaving async then no longer waits for it.
    /// </summary>
    public void HeardOf(NodeId node, Incarnation incarnation, ClockReading clock)
    {
        if (Leads && Machine.Epochs.State is { IsRunning: true, Kind: RegisterKind.Async })
        {
            Driver.Heard(node, incarnation, Raft.IncarnationOf(node), clock.Now);
        }
    }

    /// <summary>
    /// Raises the commit index that was recovered at startup. A milestone on disk proves that the entries before it are committed.
    /// </summary>
    internal static RaftRecovery CommittedThrough(RaftRecovery recovered, EpochMilestones milestones)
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

    /// <summary>Ends the epoch if it has held back a change of the configuration.</summary>
    internal ChangeOutcome WishIfHeld(ChangeOutcome outcome)
    {
        if (outcome == ChangeOutcome.HeldBack && Machine.Epochs.State.IsRunning)
        {
            Driver.WishForLog();
        }

        return outcome;
    }

    /// <summary>An entry was applied, and may have begun or ended an epoch.</summary>
    internal void NoteEpoch(EpochState before, ClockReading clock)
    {
        if (Machine.LastEpochChange == EpochChange.Ended)
        {
            _router.SettleHeldRetries();
        }

        if (Machine.LastEpochChange != EpochChange.None)
        {
            _host.Applied(before, Machine, Raft, clock);
        }
    }

    /// <summary>Proposes the next step of an epoch. True if it has proposed one.</summary>
    internal bool Drive(ClockReading clock)
    {
        _clock = clock;
        if (_host.IsOpen && Machine.Epochs.State.Kind == RegisterKind.Async)
        {
            Raft.EndCheck(); // This replica serves alone, and must not stop when another node starts.
        }

        _router.DivertReads(clock);
        return Driver.Step(Machine, Raft, _host, clock);
    }

    /// <summary>
    /// Carries out what the registers want done: disk writes, messages and answers. It is called once per flush of the replica, so that
    /// the writes go to disk together. Further effects that the answers cause follow in the next flush.
    /// </summary>
    internal void TakeEffects(ClockReading clock)
    {
        var hasMergeToPropose = false;
        foreach (var effect in _host.Registers.TakeEffects())
        {
            switch (effect)
            {
                case RegisterEffect.Persist persist:
                    Output.RegisterPersist = persist;
                    break;
                case RegisterEffect.Send send:
                    if (!Raft.IsRolledBack && _host.Address(send, Raft) is { } addressed)
                    {
                        Output.RegisterSends.Add(addressed);
                    }

                    break;
                case RegisterEffect.Answered answered:
                    _router.Answer(_host.End(answered.Call), answered.Answer);
                    break;
                case RegisterEffect.Merged merged:
                    Driver.ReceiveMerged(merged);
                    hasMergeToPropose |= Driver.HasPart;
                    break;
                default:
                    throw new InvalidOperationException($"Nobody does {effect.GetType().Name}.");
            }
        }

        IsDue = hasMergeToPropose || _router.MayRouteHeld(clock.Now);
        NotePhase(clock.Now);
    }

    private void NotePhase(Instant now)
    {
        var phase = PhaseOf(Machine.Epochs.State);
        if (phase != _phase)
        {
            _phase = phase;
            _phaseSince = now;
        }
    }

    private EpochPhase PhaseOf(EpochState state)
    {
        if (state.IsSealed)
        {
            return EpochPhase.Merging;
        }

        if (!state.IsRunning)
        {
            return Driver.IsOpening ? EpochPhase.Opening : EpochPhase.Closed;
        }

        if (Driver.IsSealing)
        {
            return EpochPhase.Sealing;
        }

        var waitsForMilestone = !_host.IsOpen && _host.HasPartIn(state);
        return waitsForMilestone ? EpochPhase.Opening : EpochPhase.Open;
    }

    private LogIndex? ProposeEpochStep(byte[] payload) =>
        Raft.Propose(EntryKind.Command, payload, Now, out var index) == ProposeOutcome.Accepted ? index : null;

    private LogIndex? ProposeMode(ShardMode mode)
    {
        var stampMs = Context.LogClock.Stamp(_clock);
        return Context.Propose(ShardLogCodec.Encode(stampMs, new ShardLogEntry.SetMode(mode)), stampMs, Now);
    }
}
