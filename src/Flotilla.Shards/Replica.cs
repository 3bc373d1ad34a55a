using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers;
using Flotilla.Shards.Admission;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Drivers;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Drivers.Memory;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Drivers.Quotas;
using Flotilla.Shards.Drivers.Saving;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Shards.Hosting.Memory;
using Flotilla.Shards.Hosting.Modes;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.State.Transactions;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;

namespace Flotilla.Shards;

/// <summary>
/// One replica of one shard as a deterministic state machine without I/O. The node passes in inputs, and then calls <see cref="Flush"/>,
/// which runs the replica's components in order and returns what to store, send and answer. Not thread-safe: one shard loop owns it.
/// </summary>
/// <remarks>
/// <para>Requests enter through the <see cref="Admission"/>, which puts writes into the log, many to an entry. <see cref="Raft"/> decides
/// which entries are committed. The <see cref="LogApplier"/> has an <see cref="EntryRun"/> apply them to the
/// <see cref="StateMachine"/>.</para>
/// <para>A leader stamps its entries with the time (<c>LogClock</c>). All state that depends on time follows from the
/// stamps, so it is the same on every replica although their clocks differ. Reads compare the clock with the last stamp, to find out
/// whether a record has expired since.</para>
/// </remarks>
public sealed class Replica
{
    private readonly ReplicaContext _context;
    private readonly RegisterHost _registerHost;
    private readonly CommittedEntries _committed;
    private readonly CacheKeeper _cache;
    private readonly LogApplier _applier;
    private readonly InSyncDriver _inSync;
    private readonly TimeEntries _timeEntries;
    private readonly OverdueTransactions _overdue;

    /// <summary>Starts a replica from its disk. It then reads and applies the entries that the disk records as committed.</summary>
    /// <param name="genesis">The shard.</param>
    /// <param name="self">This node, one of the voters.</param>
    /// <param name="incarnation">This node's data directory.</param>
    /// <param name="options">Times and limits.</param>
    /// <param name="recovered">What the disk holds.</param>
    /// <param name="seed">Seeds the election timeouts.</param>
    /// <param name="clock">The time.</param>
    /// <param name="store">An empty store for the records; null for a tree on the heap.</param>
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
        if (restored?.LastApplied != recovered.Snapshot?.Index)
        {
            throw new ArgumentException(
                $"The snapshot is of {recovered.Snapshot}, and the state of {restored?.LastApplied}.",
                nameof(restored));
        }

        var machine = restored ?? new StateMachine(store ?? new BTree(), genesis.Slots, genesis.Mode, genesis.Ring, genesis.Level);
        machine.KeepEvents(options.EventBytes);
        registers ??= new RegisterRecovery();
        recovered = ReplicaRegisters.CommittedThrough(recovered, registers.Milestones);
        var raftOptions = options.Raft with { FirstLevel = genesis.Level };
        Raft = new Raft.Raft(self, incarnation, genesis.Voters, raftOptions, recovered, seed, clock.Now)
        {
            HoldsMembers = true, // Membership changes stay blocked until the EpochDriver allows them.
        };
        _context = new ReplicaContext(options, self, genesis.Group, Raft, machine, clock.Now);
        _registerHost = new RegisterHost(self, incarnation, options.Registers, boot, registers);
        _registerHost.Restore(machine, Raft, clock);

        var claim = new MemoryClaim(options.WorkingMemory);
        Modes = new SyncModes(_context);
        Capacity = new CapacityRules(_context, _registerHost);
        Admission = new Admission.Admission(_context, _registerHost, Modes, Capacity, claim, IsEpochOpening);
        Registers = new ReplicaRegisters(_context, _registerHost, Admission.Router, Raft.Registers);
        var moveHost = new MoveHost(options.Moves, genesis.Shard, genesis.Group);
        Moves = new ReplicaMoves(_context, moveHost, Registers.Driver, Modes, Capacity, Admission.Path.Locks);
        Quotas = new ReplicaQuotas(_context, Admission.Path, Capacity.Quotas, Moves);
        Backups = new ReplicaBackups(_context, Registers.Driver, Admission.Path.Locks);
        Saves = new ReplicaSaves(_context, _registerHost, Capacity);
        _committed = new CommittedEntries(self);
        _cache = new CacheKeeper(_context, claim, Admission.Path.Scripts, _committed);
        _applier = new LogApplier(_context, _committed, Admission.Path.Proposals, _cache, Saves, Registers);
        _inSync = new InSyncDriver(_context, Modes.Tracker, Admission.Path.Proposals, Moves);
        _timeEntries = new TimeEntries(_context, Admission.Reads);
        _overdue = new OverdueTransactions(_context, Modes);
        Clocks = new ReplicaClocks(_context);

        // The format level is recorded in configurations. A replica that joins has none yet, so it begins at the level of genesis.
        Machine.Level = Math.Max(genesis.Level, Raft.ConfigurationAt(LastApplied).Level);
        Raft.NoteChecksum(Machine.Checksum);
    }

    /// <summary>The Raft group, to read its state.</summary>
    public Raft.Raft Raft { get; }

    /// <summary>The times and limits of this replica.</summary>
    public ReplicaOptions Options => _context.Options;

    /// <summary>Takes the requests of clients.</summary>
    public Admission.Admission Admission { get; }

    /// <summary>Which writes are refused for lack of memory or disk.</summary>
    public CapacityRules Capacity { get; }

    /// <summary>Moves of slots, and the other steps of the shard itself.</summary>
    public ReplicaMoves Moves { get; }

    /// <summary>The use of quotas, and eviction.</summary>
    public ReplicaQuotas Quotas { get; }

    /// <summary>The members in sync, in the modes sync and chain.</summary>
    public SyncModes Modes { get; }

    /// <summary>The modes quorum and async, and switches of the mode.</summary>
    public ReplicaRegisters Registers { get; }

    /// <summary>Checkpoints and snapshot streams.</summary>
    public ReplicaSaves Saves { get; }

    /// <summary>Snapshots of the state for backups.</summary>
    public ReplicaBackups Backups { get; }

    /// <summary>The clocks of the voters, which the shard's time follows.</summary>
    public ReplicaClocks Clocks { get; }

    /// <summary>The last entry that the state machine has applied.</summary>
    public LogIndex LastApplied => Machine.LastApplied;

    /// <summary>The term of the last applied entry; 0 before the first.</summary>
    public Term LastTerm => Machine.LastTerm;

    /// <summary>The latest changes of records, for watches. Installing a snapshot replaces this object.</summary>
    public EventLog Events => Machine.Events!;

    /// <summary>The log time: the highest stamp applied, in milliseconds since the Unix epoch.</summary>
    public long LogTimeMs => Machine.LogTimeMs;

    /// <summary>The records, to count them. They may include expired ones; read through the <see cref="Admission"/>.</summary>
    public IRecordView Records => Machine.Records;

    /// <summary>The number of the <see cref="Records"/> without the hidden ones.</summary>
    public long Keys => Records.Count - Machine.Store.Counts.Hidden.Keys;

    /// <summary>How many of the <see cref="Records"/> have an expiry.</summary>
    public long ExpiringKeys => Machine.ExpiringKeys;

    /// <summary>The count of the <see cref="Records"/> that belong to Redis databases.</summary>
    public RecordCount InDatabases => Machine.Store.Counts.Databases.Total;

    /// <summary>The cache in front of the records on disk; null if all are in memory. Installing a snapshot replaces it.</summary>
    public CachedStore? Cache => Machine.Store.Cache?.Store;

    /// <summary>
    /// The shard's slots, moves and state, as applied here. Only for the replica's thread, and valid until the next flush.
    /// </summary>
    public Ownership Ownership => Machine.Ownership;

    /// <summary>The last renewal, as applied here. A renewal keeps record versions from repeating after a recovery.</summary>
    public Renewal Renewal => Machine.Renewal;

    /// <summary>
    /// Whether a forced recovery has begun that is not applied here yet. Until it is, neither watches nor stale reads see the records,
    /// because the last entries before the recovery may never have been committed (rule 7 of <see cref="Renewal"/>).
    /// </summary>
    public bool AwaitsRecovery => _context.AwaitsRecovery;

    /// <inheritdoc cref="ReplicaContext.IsConverting"/>
    public bool IsConverting => _context.IsConverting;

    /// <summary>The prepared writes and commit decisions of transactions, as applied here. Only for the replica's thread.</summary>
    public TransactionTable Transactions => Machine.Transactions;

    /// <summary>
    /// Whether the entry after <see cref="LastApplied"/> is partly applied, so that the records match no log index. The flush that ends
    /// this entry begins no other. So work that must run between two entries, such as a checkpoint, is never starved.
    /// </summary>
    public bool IsPaused => Machine.IsPaused;

    /// <inheritdoc cref="LogApplier.IsBehind"/>
    public bool IsBehind => _applier.IsBehind;

    /// <summary>A new write would have to wait for the disk, or for memory.</summary>
    public bool IsHeldUp => Saves.HoldsWrites || _context.Run.Pause == Pause.ForRecords || _cache.IsHalted;

    /// <inheritdoc cref="CacheKeeper.OversizedEntryBytes"/>
    public long? OversizedEntryBytes => _cache.OversizedEntryBytes;

    /// <summary>Shares the time for applying entries among the replicas of one loop; null if this replica does not take part.</summary>
    public ApplyTurns? Turns
    {
        get;
        set
        {
            field = value;
            Admission.Reads.Reader.LongReads = value?.LongReads ?? new();
        }
    }

    /// <summary>Whether the disk is full (<see cref="Raft.Raft.HasNoSpace"/>, <see cref="RegisterReplica.HasNoSpace"/>).</summary>
    public bool HasNoSpace
    {
        get => Raft.HasNoSpace;
        set
        {
            _registerHost.Registers.HasNoSpace = value;
            Raft.HasNoSpace = value;
        }
    }

    /// <summary>When <see cref="Tick"/> and <see cref="Flush"/> have work, if nothing else happens before.</summary>
    public Instant NextDeadline => IsBehind || _cache.EvictsMore || Registers.IsDue
        ? _context.Now
        : Instant.Earliest(
            Raft.NextDeadline, Admission.NextDeadline, Registers.NextDeadline, Saves.NextDeadline, _cache.NextDeadline, _committed.RetryAt,
            Clocks.NextDeadline, IsConverting ? Instant.Never : NextDeadlineOfOwnEntries);

    /// <summary>This replica's place among those that are behind, lowest first; 0 for none. Only for <see cref="ApplyTurns"/>.</summary>
    internal long Turn { get; set; }

    private Instant NextDeadlineOfOwnEntries => Instant.Earliest(Moves.NextDeadline, _timeEntries.NextDeadline, Quotas.NextDeadline);

    private StateMachine Machine => _context.Machine;

    /// <summary>The shard's Redis databases that have records: the numbered ones and the largest others, 64 at most.</summary>
    public IReadOnlyList<DatabaseSize> Databases() => Machine.Store.Counts.Databases.Shown(Ownership.Slots.Slots);

    /// <inheritdoc cref="OverdueTransactions.Find"/>
    public (Part[] Parts, Decision[] Decisions) Overdue(Instant now) => _overdue.Find(now);

    /// <summary>
    /// A hash of the applied state: equal on replicas with equal <see cref="LastApplied"/>, unless one <see cref="IsPaused"/>. Takes
    /// time linear in the data.
    /// </summary>
    /// <param name="records">A view of all records, if some are on disk.</param>
    public ulong StateDigest(IRecordView? records = null) => Machine.StateDigest(records);

    /// <summary>Time has passed.</summary>
    public void Tick(ClockReading clock)
    {
        Raft.Tick(clock.Now);
        _registerHost.Tick(clock);
    }

    /// <summary>Receives a message of this group.</summary>
    public void Receive(NodeId from, Incarnation incarnation, Message message, ClockReading clock)
    {
        if (message is InstallSnapshot chunk && Crc32C.Compute(0, chunk.Data.Span) != chunk.Crc)
        {
            return; // A damaged chunk counts as lost, so the leader repeats it.
        }

        Registers.HeardOf(from, incarnation, clock);
        Raft.Receive(from, incarnation, message, clock.Now);
    }

    /// <summary>Every persist up to <paramref name="sequence"/> is durable.</summary>
    public void Persisted(PersistSequence sequence, ClockReading clock) => Raft.Persisted(sequence, clock.Now);

    /// <summary>Entries for <see cref="Effect.Fetch"/> were read. There are none if the read failed; it is then repeated.</summary>
    public void EntriesFetched(NodeId to, IReadOnlyList<Entry> entries, ClockReading clock)
    {
        ArgumentNullException.ThrowIfNull(entries);

        // Entries are read either for this replica to apply, or to be sent to a follower.
        if (to == _context.Self)
        {
            _committed.Fetched(entries, clock.Now);
        }
        else
        {
            Raft.EntriesFetched(to, entries, clock.Now);
        }
    }

    /// <summary>One of <see cref="ReplicaOutput.Reads"/> has succeeded.</summary>
    public void RecordsFetched(RecordRead read)
    {
        ArgumentNullException.ThrowIfNull(read);

        // A snapshot may have replaced the cache while the read was under way.
        if (read.Cache.Store == Cache)
        {
            read.Cache.Fill(read);
            _context.HasFetched = true;
        }
    }

    /// <summary>One of <see cref="ReplicaOutput.Counts"/> has its answer.</summary>
    public void SubscribersCounted(SubscriberCount question, int count)
    {
        ArgumentNullException.ThrowIfNull(question);
        question.Answer = count;
        Admission.Path.Scripts.Fetched();
    }

    /// <inheritdoc cref="TimeEntries.ProposeTime"/>
    public void ProposeTime(ClockReading clock) => _timeEntries.ProposeTime(clock);

    /// <inheritdoc cref="TimeEntries.DueAt"/>
    public Instant TimeEntryDueAt(ClockReading clock) => _timeEntries.DueAt(clock);

    /// <inheritdoc cref="CacheKeeper.ReleaseMemory"/>
    public void ReleaseMemory() => _cache.ReleaseMemory();

    /// <summary>The process of a peer is gone (<see cref="Raft.Raft.PeerGone"/>).</summary>
    public void PeerGone(NodeId peer, ClockReading clock) => Raft.PeerGone(peer, clock.Now);

    /// <summary>Hands over leadership; without a target, to any voter (<see cref="Raft.Raft.TransferLeadership"/>).</summary>
    public bool TransferLeadership(NodeId target, ClockReading clock) => Raft.TransferLeadership(target, clock.Now);

    /// <summary>See <see cref="Raft.Raft.AddMember"/>.</summary>
    public ChangeOutcome AddMember(NodeId id, Incarnation incarnation, string address, ClockReading clock) =>
        ChangeMembers(raft => raft.AddMember(id, incarnation, address, clock.Now));

    /// <summary>See <see cref="Raft.Raft.RemoveMember"/>.</summary>
    public ChangeOutcome RemoveMember(NodeId id, ClockReading clock) => ChangeMembers(raft => raft.RemoveMember(id, clock.Now));

    /// <summary>Makes another change of the members, such as <see cref="Raft.Raft.BeginCopy"/>. Repeat it while it is held back.</summary>
    public ChangeOutcome ChangeMembers(Func<Raft.Raft, ChangeOutcome> change)
    {
        ArgumentNullException.ThrowIfNull(change);
        return IsConverting ? ChangeOutcome.NotReady : Registers.WishIfHeld(change(Raft));
    }

    /// <summary>Whether this removed replica may hold writes that the leader of a term lacks, in its log or in its registers.</summary>
    public bool MustStay(Term leaderTerm) => Raft.MustStay(leaderTerm) || Registers.MayHoldOnlyCopies;

    /// <summary>See <see cref="Raft.Raft.RaiseLevel"/>.</summary>
    public ChangeOutcome RaiseLevel(int level, Func<NodeId, bool> readers, ClockReading clock) =>
        Registers.WishIfHeld(Raft.RaiseLevel(level, readers, clock.Now));

    /// <summary>
    /// Proposes gathered writes, applies committed entries, answers reads, and returns all effects. Call it once after
    /// each batch of inputs. The returned lists are valid until the next call.
    /// </summary>
    public ReplicaOutput Flush(ClockReading clock)
    {
        _context.Now = clock.Now;
        Clocks.BeginFlush(clock);
        _cache.BeginFlush(Saves.AwaitsCheckpoint);
        if (_context.HasFetched)
        {
            Moves.Fetched();
            _registerHost.Step(new RegisterInput.Fetched(), clock);
            Admission.Fetched(clock);
        }

        // Propose the writes of clients.
        Admission.Advance(IsBehind, CauseToHoldWrites(), clock);
        _inSync.FollowChain();
        CarryOut(Raft.TakeEffects());

        // Apply committed entries.
        var work = _applier.Apply(hasTurn: Turns?.MayApply(this) ?? true, clock);
        Turns?.Applied(this, work);
        Admission.NoteEndedObstacles();
        Clocks.Follow(clock);

        // Do all that depends on the newly applied state.
        if (IsConverting ? Convert(clock) : ProposeOwnEntries(clock))
        {
            CarryOut(Raft.TakeEffects());
        }

        Registers.TakeEffects(clock);
        Raft.StateBytes = Records.Bytes;
        Saves.Save();
        Admission.Serve(clock);
        _cache.EndFlush();
        return _context.TakeOutput();
    }

    // Raises a log of an old format level, and proposes nothing else. A register epoch must end first. True if it has proposed an entry.
    private bool Convert(ClockReading clock)
    {
        Raft.StaysAwake = true;
        Registers.Driver.WishForLog();
        var hasProposed = Registers.Drive(clock);
        return Raft.Convert(clock.Now) == ChangeOutcome.Accepted || hasProposed;
    }

    // The entries that a leader proposes by itself. True if it has proposed one.
    private bool ProposeOwnEntries(ClockReading clock)
    {
        _inSync.KeepInSync();
        var hasProposed = Registers.Drive(clock);

        // An idle Raft group stops its heartbeats, unless something needs it. The modes sync and chain do, since heartbeats show which
        // members are in sync. Requests in the leaderless modes do not, since they bypass the log.
        Raft.StaysAwake = Admission.NeedsRaft || Ownership.HasMoves || Ownership.NeedsAllInSync || Registers.Driver.IsBusy;
        hasProposed |= _timeEntries.Drive(clock);
        hasProposed |= Quotas.Drive(clock);
        hasProposed |= Moves.Drive(Saves.HoldsWrites || Raft.StreamSender.HoldsWrites, clock);
        return hasProposed;
    }

    private BusyCause? CauseToHoldWrites()
    {
        if (Saves.HoldsWrites)
        {
            return BusyCause.Checkpoint;
        }

        return Moves.HoldsWrites || Raft.StreamSender.HoldsWrites || Clocks.HoldsWrites ? BusyCause.Queue : null;
    }

    private bool IsEpochOpening() => Registers.Driver.IsOpening;

    // Handles the effects of Raft that concern this replica, and passes the others on to the host.
    private void CarryOut(IReadOnlyList<Effect> effects)
    {
        for (var i = 0; i < effects.Count; i++)
        {
            switch (effects[i])
            {
                case Effect.Commit:
                    break; // The applier reads the commit index itself.
                case Effect.ReadReady ready:
                    Admission.TakeReadIndex(ready.Id, ready.Index);
                    break;
                case Effect.ReadFailed failed:
                    Admission.TakeReadIndex(failed.Id, null);
                    break;
                default:
                    _context.Output.Effects.Add(effects[i]);
                    break;
            }
        }
    }
}
