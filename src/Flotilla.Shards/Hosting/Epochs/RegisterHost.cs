using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Hosting.Epochs;

/// <summary>
/// Connects a replica to its <em>registers</em>, which serve requests in the leaderless modes quorum and async
/// (docs/internals/registers.md). A period in such a mode is an <em>epoch</em>, which log entries open, seal (stop serving) and end. This
/// class tells the registers when such an entry is applied. It also maps voter numbers to nodes, and keeps the requests that are under way.
/// <para>A <em>milestone</em> is a record on this node's disk that an epoch was opened, sealed or ended. An <em>incarnation</em> is the id
/// of a node's data directory.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>The registers learn of every change of an epoch</b> when its entry is applied (<see cref="Applied"/>), and
/// of the whole state at a start or after a snapshot (<see cref="Restore"/>).</item>
/// <item><b>Milestones on this disk may be ahead of the applied state.</b> Their entries are committed and follow. When
/// these open an epoch again, the milestones say whether it is served, sealed or closed.</item>
/// <item><b>The state may be past an epoch whose end has no milestone on this disk.</b> The epoch then ends at the start or
/// snapshot, but only if its Open is not after the state.</item>
/// <item><b>This replica is a voter only under its own data directory.</b> The configuration at the epoch's Open must
/// name this directory. A replica that became a member later also applies epochs in which another directory under its name was
/// the voter. If it served them, it would report that directory's writes as missing, and lose them. So the leader has the
/// incarnations of all members named before an Open (<c>Raft.NameIncarnations</c>). Messages from and to other directories
/// are dropped. A replica that has returned is no voter of the epochs before its <see cref="Tombstone"/>, for the same reason.</item>
/// <item><b>Each request is answered once.</b> It is under way from <see cref="Begin"/> to its one
/// <see cref="RegisterEffect.Answered"/>. The registers answer by its deadline, and answer all requests when an epoch ends.</item>
/// </list>
/// </remarks>
internal sealed class RegisterHost
{
    private readonly NodeId _self;
    private readonly Incarnation _incarnation;
    private readonly RegisterReplica _registers;
    private readonly Dictionary<ulong, RegisterCall> _calls = [];
    private NodeId[] _voters = [];
    private ShardTime _time; // The shard's time offset can't change while an epoch runs.

    /// <param name="self">This node.</param>
    /// <param name="incarnation">Its data directory.</param>
    /// <param name="options">Times and limits.</param>
    /// <param name="boot">Higher than at any earlier start of this data directory.</param>
    /// <param name="recovered">The register state on the disk, which this object takes over.</param>
    public RegisterHost(NodeId self, Incarnation incarnation, RegisterOptions options, ulong boot, RegisterRecovery recovered)
    {
        _self = self;
        _incarnation = incarnation;
        _registers = new RegisterReplica(options, boot, recovered);
    }

    /// <summary>The registers, to read.</summary>
    public RegisterReplica Registers => _registers;

    /// <summary>The voters of the running epoch, or of the last one, by number.</summary>
    public IReadOnlyList<NodeId> Voters => _voters;

    /// <summary>The nodes whose memory is overfull.</summary>
    public IReadOnlyList<NodeId> Overfull
    {
        get;
        set
        {
            field = value;
            UpdateOverfullMask();
        }
    } = [];

    /// <summary>The number of requests that the registers are working on.</summary>
    public int Calls => _calls.Count;

    /// <summary>Whether the running epoch is served here, as far as applied.</summary>
    public bool IsOpen => _registers.Standing == EpochStanding.Open;

    /// <summary>
    /// This process started during an epoch, and has not yet applied all entries that its milestones stand for. They are on its disk.
    /// </summary>
    public bool IsCatchingUp(LogIndex applied)
    {
        var milestones = _registers.Milestones;
        var isInEpoch = milestones.Opened > milestones.Ended;
        return isInEpoch && milestones.Through > applied.Value;
    }

    /// <summary>When <see cref="Tick"/> has work.</summary>
    public Instant NextDeadline => _registers.NextDueUs == Clocks.Never ? Instant.Never : new Instant(_registers.NextDueUs);

    /// <summary>Both clocks in the form that registers use. Their expiry times are log times, like those of the records below.</summary>
    public Clocks At(ClockReading clock) => new(clock.Now.Microseconds, _time.ToLog(clock.WallMs));

    /// <summary>Whether this replica serves the running epoch, now or as soon as it may.</summary>
    public bool HasPartIn(EpochState running) =>
        running.Voters.Count > 0 && (_registers.Terms?.Epoch == running.Epoch || _registers.Milestones.Ended >= running.Epoch);

    /// <summary>An entry was applied.</summary>
    /// <param name="before">The decisions about epochs before the entry.</param>
    /// <param name="machine">The state after the entry.</param>
    /// <param name="raft">The members of the group.</param>
    /// <param name="clock">The time.</param>
    public void Applied(EpochState before, StateMachine machine, Raft.Raft raft, ClockReading clock)
    {
        switch (machine.LastEpochChange)
        {
            case EpochChange.Opened:
                Open(machine, raft, clock);
                break;
            case EpochChange.Sealed:
                Step(new RegisterInput.Seal(before.Epoch, machine.LastApplied.Value), clock);
                break;
            case EpochChange.Ended:
                Step(new RegisterInput.End(before.Epoch, machine.LastApplied.Value, machine.Epochs), clock);
                machine.Epochs.Forget();
                break;
            default:
                break;
        }
    }

    /// <summary>The state was loaded and not made by entries here: at a start, or after a snapshot was installed.</summary>
    public void Restore(StateMachine machine, Raft.Raft raft, ClockReading clock)
    {
        var state = machine.Epochs.State;
        var milestones = _registers.Milestones;
        if (state.IsRunning)
        {
            Open(machine, raft, clock);
            if (state.IsSealed)
            {
                Step(new RegisterInput.Seal(state.Epoch, machine.LastApplied.Value), clock);
            }
        }
        else if (milestones.Opened > milestones.Ended && milestones.Opened.Value <= machine.LastApplied.Value)
        {
            Step(new RegisterInput.End(milestones.Opened, machine.LastApplied.Value, Merged: null), clock);
        }
    }

    /// <summary>
    /// Receives a message from another node. It is dropped if the node, or its data directory, is not a voter of the epoch.
    /// </summary>
    public void Receive(NodeId from, Incarnation incarnation, RegisterMessage message, Raft.Raft raft, ClockReading clock)
    {
        var index = Array.IndexOf(_voters, from);
        if (index >= 0 && !incarnation.IsNone && raft.IncarnationOf(from) == incarnation)
        {
            Step(new RegisterInput.Received(new Voter((ushort)index), message), clock);
        }
    }

    /// <summary>While <see cref="IsOpen"/>: whether the record below the overlay is in memory. If not, it is requested.</summary>
    public bool Fetch(ReadOnlySpan<byte> key) => _registers.Terms!.State.Fetch(key);

    /// <summary>Starts a request while <see cref="IsOpen"/>.</summary>
    public void Begin(RegisterCall call, ClockReading clock)
    {
        var id = new CallId(call.Id.Value);
        _calls.Add(call.Id.Value, call);
        Step(InputOf(call, id), clock);
    }

    /// <summary>Removes and returns a request that was answered.</summary>
    public RegisterCall End(CallId id) =>
        _calls.Remove(id.Value, out var call) ? call : throw new InvalidOperationException($"Call {id} was answered twice, or never made.");

    /// <summary>Every persist up to this one is durable.</summary>
    public void Persisted(PersistNumber number, ClockReading clock) => Step(new RegisterInput.Persisted(number), clock);

    /// <summary>Time has passed.</summary>
    public void Tick(ClockReading clock)
    {
        if (_registers.NextDueUs <= clock.Now.Microseconds)
        {
            Step(new RegisterInput.Tick(), clock);
        }
    }

    /// <summary>Passes an input to the registers.</summary>
    public void Step(RegisterInput input, ClockReading clock) => _registers.Step(input, At(clock));

    /// <summary>
    /// Adds the target's node to a message. Null if its data directory is unknown here, since another directory could then receive it.
    /// </summary>
    public RegisterSend? Address(RegisterEffect.Send send, Raft.Raft raft)
    {
        var node = send.To.Number < _voters.Length ? _voters[send.To.Number] : default;
        var incarnation = node.IsNone ? default : raft.IncarnationOf(node);
        return incarnation.IsNone ? null : new RegisterSend(node, incarnation, send.Message, send.After);
    }

    private static RegisterInput InputOf(RegisterCall call, CallId id)
    {
        var command = call.Command;
        var deadlineUs = call.Deadline.Microseconds;
        if (call.Scan is { } page)
        {
            return new RegisterInput.Scan(id, page.From, page.Prefix, page.Limit, page.MaxBytes, deadlineUs);
        }

        if (call.IsWrite)
        {
            var isDelete = command.Kind == CommandKind.Delete;
            return new RegisterInput.Write(
                id, command.Key, isDelete, command.Value, command.TtlMs, deadlineUs, call.Retry, call.Name, call.NamesOnly);
        }

        return new RegisterInput.Get(id, command.Key, deadlineUs);
    }

    private void Open(StateMachine machine, Raft.Raft raft, ClockReading clock)
    {
        _voters = [.. machine.Epochs.State.Voters.Select(static voter => new NodeId(voter))];
        _time = machine.Ownership.Time;
        UpdateOverfullMask();
        var terms = machine.TermsFor(_self);
        Step(new RegisterInput.Open(IsVoterOfEpoch(machine, raft) ? terms : terms with { Self = null }), clock);
    }

    private bool IsVoterOfEpoch(StateMachine machine, Raft.Raft raft)
    {
        // Members only change between epochs, so the current configuration was in force at the Open. It must name this data directory.
        if (raft.ConfigurationAt(machine.LastApplied).Find(_self) is not { } member)
        {
            return false;
        }

        if (!member.Incarnation.IsNone && member.Incarnation != _incarnation)
        {
            return false;
        }

        // If this replica was once removed from the shard and has returned, the epoch must be later than that removal (its tombstone). The
        // number of an epoch is the log index that has opened it.
        return machine.Epochs.State.Epoch.Value > raft.Tombstone.Index.Value || raft.Log.TermAt(machine.LastApplied) > raft.Tombstone.Term;
    }

    // The registers take the overfull nodes as a bit mask, with one bit for each voter number.
    private void UpdateOverfullMask()
    {
        var mask = 0UL;
        for (var number = 0; number < _voters.Length; number++)
        {
            if (Overfull.Contains(_voters[number]))
            {
                mask |= 1UL << number;
            }
        }

        _registers.Overfull = mask;
    }
}
