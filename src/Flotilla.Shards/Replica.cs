using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers;
using Flotilla.Shards.Epochs;
using Flotilla.Shards.Image;
using Flotilla.Shards.Modes;
using Flotilla.Shards.Moves;
using Flotilla.Shards.Scripting;
using Flotilla.Shards.Watching;

namespace Flotilla.Shards;

/// <summary>Both clocks of a node: the monotonic one for timeouts, the wall clock for the stamps of log entries.</summary>
/// <param name="Now">The monotonic clock.</param>
/// <param name="WallMs">Milliseconds since the Unix epoch.</param>
public readonly record struct ClockReading(Instant Now, long WallMs);

/// <summary>Identifies a request of the node to a replica. The node chooses the numbers, which are unique per replica.</summary>
public readonly record struct RequestId(ulong Value);

/// <summary>
/// One replica of one shard as a deterministic state machine: Raft, the records and the waiting requests. <see cref="Execute"/>
/// gathers commands, and <see cref="Flush"/> puts them into the log, many to an entry. Not thread-safe: one shard loop owns it.
/// </summary>
/// <remarks>
/// <para><see cref="Raft"/> decides which entries are committed, and <see cref="StateMachine"/> applies them.
/// <c>WaitingWrites</c> and <c>WaitingReads</c> answer the requests, and explain why the answers are right.</para>
/// <para>A leader stamps its entries with the wall clock (<c>LogClock</c>). All state that depends on time follows from the
/// stamps, on every replica alike (hazard 8). Reads look at the clock to find out whether the stamps are too old.</para>
/// </remarks>
public sealed partial class Replica
{
    private readonly ReplicaOptions _options;
    private readonly NodeId _self;
    private readonly WaitingWrites _writes;
    private readonly HeavyWrites _heavy;
    private readonly ScriptLines _scripts;
    private readonly WaitingReads _reads;
    private readonly CommittedEntries _committed;
    private readonly LogClock _logClock;
    private readonly MoveHost _moves;
    private readonly SnapshotSchedule _snapshots;
    private readonly InSyncGate _inSync;
    private readonly EpochDriver _epochs;
    private readonly RegisterHost _registers;
    private readonly HeldCalls _held = new();
    private readonly UnsupportedCalls _unsupported = new();
    private StateMachine _machine;

    // The node reads the last output until the next flush. Answers made meanwhile go into the other one.
    private ReplicaOutput _output = new();
    private ReplicaOutput _lastOutput = new();

    private Instant _now;

    /// <summary>Starts a replica from its disk. It applies entries up to the commit hint through <see cref="Effect.Fetch"/>.</summary>
    /// <param name="genesis">The shard.</param>
    /// <param name="self">This node, one of the voters.</param>
    /// <param name="incarnation">This node's data directory.</param>
    /// <param name="options">Times and limits.</param>
    /// <param name="recovered">What the disk holds.</param>
    /// <param name="seed">Seeds the election timeouts.</param>
    /// <param name="clock">The time.</param>
    /// <param name="store">An empty store for the records; null for the copy-on-write tree.</param>
    /// <param name="restored">The state of <see cref="RaftRecovery.Snapshot"/>; null if there is none.</param>
    /// <param name="boot">Counts the starts of this data directory, so it is higher at every start. 1 to 2^48 - 1.</param>
    /// <param name="registers">The register state on the disk, which this replica takes over; null for none.</param>
    public Replica(
        ShardGenesis genesis, NodeId self, Incarnation incarnation, ReplicaOptions options,
        RaftRecovery recovered, ulong seed, ClockReading clock,
        IRecordStore? store = null, StateMachine? restored = null, ulong boot = 1, RegisterRecovery? registers = null)
    {
        ArgumentNullException.ThrowIfNull(genesis);
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(recovered);
        _options = options;
        _self = self;
        _now = clock.Now;
        _nextTimeEntry = clock.Now;
        if (restored?.LastApplied != recovered.Snapshot?.Index)
        {
            throw new ArgumentException(
                $"The snapshot is of {recovered.Snapshot}, and the state of {restored?.LastApplied}.",
                nameof(restored));
        }

        _machine = restored ?? new StateMachine(store ?? new BTree(), genesis.Slots, genesis.Mode, genesis.Ring, genesis.Level);
        _machine.KeepEvents(options.EventBytes);
        _snapshots = new SnapshotSchedule(options);
        _checkpoints = new CheckpointSchedule(options, _machine.Records.Bytes);
        _writes = new WaitingWrites(options);
        _heavy = new HeavyWrites(options, _writes);
        _claim = new(options.WorkingMemory);
        (_locks, _group) = (new(options), genesis.Group);
        _scripts = new ScriptLines(options, _writes, _heavy, _locks, _claim);
        _reads = new WaitingReads(options);
        _waiters = new(options, (id, result) => _output.Replies.Add((id, result)));
        _moves = new MoveHost(options.Moves, genesis.Shard, genesis.Group);
        _committed = new CommittedEntries(self);
        _logClock = new LogClock(clock.Now);
        _inSync = new InSyncGate(options, self);
        registers ??= new RegisterRecovery();
        recovered = CommittedThrough(recovered, registers.Milestones);
        _epochs = new EpochDriver(options, ProposeEpochStep, ProposeMode);
        _registersAtStart = recovered.Registers;
        _registers = new RegisterHost(self, incarnation, options.Registers, boot, registers);
        var raft = options.Raft with { FirstLevel = genesis.Level };
        Raft = new Raft.Raft(self, incarnation, genesis.Voters, raft, recovered, seed, clock.Now) { HoldsMembers = true };
        _registers.Restore(_machine, Raft, clock);

        // A replica that joins has no configuration before the log's first one, but applies the entries before it as all others do.
        _machine.Level = Math.Max(genesis.Level, Raft.ConfigurationAt(LastApplied).Level);
        Raft.NoteChecksum(_machine.Checksum);
    }

    /// <summary>The Raft group, to read its state.</summary>
    public Raft.Raft Raft { get; }

    /// <summary>The last entry that the state machine has applied.</summary>
    public LogIndex LastApplied => _machine.LastApplied;

    /// <summary>The term of that entry; 0 before the first.</summary>
    public Term LastTerm => _machine.LastTerm;

    /// <summary>The newest events. Another object after a snapshot was installed.</summary>
    public EventLog Events => _machine.Events!;

    /// <summary>The log time: the highest stamp applied, in milliseconds since the Unix epoch.</summary>
    public long LogTimeMs => _machine.LogTimeMs;

    /// <summary>The records, to count them. They may include expired ones; read through <see cref="Get"/> and <see cref="Scan"/>.</summary>
    public IRecordView Records => _machine.Records;

    /// <summary>Commands and reads without an answer; at most <see cref="ReplicaOptions.MaxWaiting"/>.</summary>
    public int Waiting => _scripts.Count
        + _writes.Count + _heavy.Count + _reads.Count + _held.Count + _fetching.Count + _unsupported.Count + _registers.Calls
        + _locks.Count;

    /// <summary>When <see cref="Tick"/> and <see cref="Flush"/> have work, if nothing else happens before.</summary>
    public Instant NextDeadline
    {
        get
        {
            if (IsBehind || _evictsMore || MayProposeMore || (_reads.More && MayRead) || _registersGoOn || _unsupported.IsDue(LastApplied))
            {
                return _now;
            }

            var waiting = Instant.Min(
                Instant.Min(Instant.Min(_writes.EarliestDeadline, _heavy.EarliestDeadline), _reads.EarliestDeadline),
                Instant.Min(Instant.Min(_held.EarliestDeadline, _fetching.EarliestDeadline), _unsupported.EarliestDeadline));
            waiting = Instant.Min(Instant.Min(waiting, _locks.NextDeadline), Instant.Min(_waiters.NextDeadline, _scripts.EarliestDeadline));
            var doubt = _held.Count > 0 && _inSync.DoubtEndsAt > _now ? _inSync.DoubtEndsAt : Instant.Never;
            var own = Instant.Min(
                Instant.Min(Instant.Min(doubt, _expiryDeadline), Instant.Min(_committed.RetryAt, _claim.NextDeadline)),
                _machine.MayTakeImage ? Instant.Min(_snapshots.RetryAt, _checkpoints.NextAt) : Instant.Never);
            var registers = Instant.Min(_registers.NextDeadline, _epochs.NextDeadline);
            return Instant.Min(Instant.Min(Instant.Min(Raft.NextDeadline, _moves.NextDeadline), registers), Instant.Min(waiting, own));
        }
    }

    /// <summary>
    /// A hash of the applied state: equal on replicas with equal <see cref="LastApplied"/>, unless one <see cref="IsPaused"/>. Takes
    /// time linear in the data.
    /// </summary>
    /// <param name="records">A view of all records, if some are on disk.</param>
    public ulong StateDigest(IRecordView? records = null) => _machine.StateDigest(records);

    /// <summary>Whether the disk is full (<see cref="Raft.Raft.HasNoRoom"/>, <see cref="Registers.RegisterReplica.HasNoRoom"/>).</summary>
    public bool HasNoRoom
    {
        get => Raft.HasNoRoom;
        set => Raft.HasNoRoom = _registers.Registers.HasNoRoom = value;
    }

    /// <summary>Time has passed.</summary>
    public void Tick(ClockReading clock)
    {
        Raft.Tick(clock.Now);
        _registers.Tick(clock);
    }

    /// <summary>Receives a message of this group.</summary>
    public void Receive(NodeId from, Incarnation incarnation, Message message, ClockReading clock)
    {
        HeardOf(from, incarnation, clock);
        Raft.Receive(from, incarnation, message, clock.Now);
    }

    /// <summary>Every persist up to <paramref name="sequence"/> is durable.</summary>
    public void Persisted(PersistSequence sequence, ClockReading clock) => Raft.Persisted(sequence, clock.Now);

    /// <summary>Entries for <see cref="Effect.Fetch"/> were read. There are none if the read failed; it is then repeated.</summary>
    public void EntriesFetched(NodeId to, IReadOnlyList<Entry> entries, ClockReading clock)
    {
        ArgumentNullException.ThrowIfNull(entries);
        if (to == _self)
        {
            _committed.Fetched(entries, clock.Now);
        }
        else
        {
            Raft.EntriesFetched(to, entries, clock.Now);
        }
    }

    /// <summary>The process of a peer is gone (<see cref="Raft.Raft.PeerGone"/>).</summary>
    public void PeerGone(NodeId peer, ClockReading clock) => Raft.PeerGone(peer, clock.Now);

    /// <summary>Hands over leadership; without a target, to any voter (<see cref="Raft.Raft.TransferLeadership"/>).</summary>
    public bool TransferLeadership(NodeId target, ClockReading clock) => Raft.TransferLeadership(target, clock.Now);

    /// <summary>Saves the state at the next flush, whatever the length of the log: as a checkpoint, or else as a snapshot.</summary>
    public void AskForSnapshot() => _snapshots.Asked = _checkpoints.Asked = true;

    /// <summary>Another replica writes a snapshot to the same disk. This one waits, unless its snapshot was asked for.</summary>
    public bool OthersWriteSnapshots
    {
        get => _snapshots.OthersWrite;
        set => _snapshots.OthersWrite = value;
    }

    /// <summary>The node's log needs the room of this replica's oldest entries. Takes a snapshot, unless the last one suffices.</summary>
    /// <param name="through">Entries up to here must go.</param>
    /// <param name="older">Up to here, a snapshot replaces entries for followers too. Not below <paramref name="through"/>.</param>
    /// <param name="clock">The time.</param>
    /// <returns>False if no snapshot can hold all these entries yet, because some are not applied.</returns>
    public bool LetGo(LogIndex through, LogIndex older, ClockReading clock)
    {
        Raft.LetGo(older, clock.Now);
        var held = Raft.SavedIndex;
        if (held < through && held < _machine.LastApplied)
        {
            AskForSnapshot();
        }

        return through <= LogIndex.Max(held, _machine.LastApplied);
    }

    /// <summary><see cref="ReplicaOutput.Image"/> is in a durable file. Null if the write failed; a later snapshot replaces it.</summary>
    public void SnapshotTaken(SnapshotMeta? snapshot, ClockReading clock)
    {
        _snapshots.Ended(snapshot is not null, clock.Now);
        Raft.SnapshotUnderWay = null;
        if (snapshot is not null)
        {
            Raft.SnapshotTaken(snapshot, clock.Now);
        }
    }

    /// <summary>See <see cref="Raft.Raft.SnapshotRead"/>.</summary>
    public void SnapshotRead(NodeId to, ulong id, long offset, ReadOnlyMemory<byte> data, uint crc, ClockReading clock) =>
        Raft.SnapshotRead(to, id, offset, data, crc, clock.Now);

    /// <summary>See <see cref="Raft.Raft.SnapshotStored"/>.</summary>
    public void SnapshotStored(ulong id, long nextOffset, ClockReading clock) => Raft.SnapshotStored(id, nextOffset, clock.Now);

    /// <summary>A snapshot from the leader is durable.</summary>
    /// <param name="snapshot">The file.</param>
    /// <param name="state">Its state, which this replica takes over. Dropped if the replica is already past it.</param>
    /// <param name="configuration">The group's configuration in the snapshot.</param>
    /// <param name="clock">The time.</param>
    public void SnapshotInstalled(SnapshotMeta snapshot, StateMachine state, Configuration configuration, ClockReading clock)
    {
        ArgumentNullException.ThrowIfNull(snapshot);
        ArgumentNullException.ThrowIfNull(state);
        if (state.LastApplied != snapshot.Index)
        {
            throw new ArgumentException($"The snapshot is of {snapshot}, and the state of {state.LastApplied}.", nameof(state));
        }

        if (state.LastApplied > _machine.LastApplied)
        {
            state.Level = Math.Max(_machine.Level, configuration.Level);
            (_machine, _hasFetched) = (state, true);
            _machine.KeepEvents(_options.EventBytes);
            _logClock.Saw(state.LogTimeMs, clock.Now);
            _snapshots.Installed();
            Raft.NoteChecksum(state.Checksum);
        }

        Raft.SnapshotInstalled(snapshot, configuration, clock.Now);
        if (ReferenceEquals(state, _machine))
        {
            _registers.Restore(_machine, Raft, clock);
        }
    }

    /// <summary>See <see cref="Raft.Raft.AddMember"/>.</summary>
    public ChangeOutcome AddMember(NodeId id, Incarnation incarnation, string address, ClockReading clock) =>
        WishIfHeld(Raft.AddMember(id, incarnation, address, clock.Now));

    /// <summary>See <see cref="Raft.Raft.RemoveMember"/>.</summary>
    public ChangeOutcome RemoveMember(NodeId id, ClockReading clock) => WishIfHeld(Raft.RemoveMember(id, clock.Now));

    /// <summary>See <see cref="Raft.Raft.RaiseLevel"/>.</summary>
    public ChangeOutcome RaiseLevel(int level, Func<NodeId, bool> readers, ClockReading clock) =>
        WishIfHeld(Raft.RaiseLevel(level, readers, clock.Now));

    /// <summary>
    /// Proposes gathered writes, applies committed entries, answers reads, and returns all effects. Call it once after
    /// each batch of inputs. The returned lists are valid until the next call.
    /// </summary>
    public ReplicaOutput Flush(ClockReading clock)
    {
        _now = clock.Now;
        RetryAfterFetch(clock);
        DecideUnsupported(clock);
        AdvanceWaiters(clock);
        RouteHeldCalls(clock);
        ProposeWrites(clock);
        _reads.Request(Raft, _now);
        _unsupported.Request(Raft, _now);
        FollowChain();
        CarryOut(Raft.TakeEffects());
        Apply(clock);
        NoteEndedParts();
        KeepInSync();
        if (DriveEpochs(clock) | AddTimeEntry(clock) | DriveMoves(clock))
        {
            CarryOut(Raft.TakeEffects());
        }

        TakeRegisterEffects(clock);

        if (_machine.MayTakeImage)
        {
            Save();
        }

        // Deadlines come last, so that every request is answered if it can be.
        if (MayRead)
        {
            _reads.Serve(_machine, Raft, _logClock.Stamp(clock), clock.Now, _output);
        }

        _writes.Expire(_now, _output);
        _reads.Expire(_now, _output);
        _held.Expire(_now, _output);
        _fetching.Expire(_now, _output);
        _unsupported.Expire(_now, _output);
        _waiters.Serve(_machine, ServesWaiters, _hasFetched, _output.Replies, _now);
        _locks.NoteAnswers(_output.Replies);
        TendCache();

        (_output, _lastOutput) = (_lastOutput, _output);
        _output.Clear();
        return _lastOutput;
    }

    private void CarryOut(IReadOnlyList<Effect> effects)
    {
        for (var i = 0; i < effects.Count; i++)
        {
            switch (effects[i])
            {
                case Effect.Commit:
                    break; // Apply reads the commit index itself.
                case Effect.ReadReady ready:
                    _reads.Ready(ready.Id, ready.Index);
                    _unsupported.Answered(ready.Id, ready.Index);
                    _waiters.Newcomers.Answered(ready.Id, ready.Index);
                    break;
                case Effect.ReadFailed failed:
                    _reads.Failed(failed.Id, _output);
                    _unsupported.Answered(failed.Id, null);
                    _waiters.Newcomers.Answered(failed.Id, null);
                    break;
                default:
                    _output.Effects.Add(effects[i]);
                    break;
            }
        }
    }
}
