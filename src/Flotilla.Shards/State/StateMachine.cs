using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Epochs;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.State.Scripting;
using Flotilla.Shards.State.Transactions;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.State;

/// <summary>
/// The replicated state of a shard, to which <c>EntryRun</c> applies the log. Deterministic: the state and every result depend on
/// the entries alone. It reads no clock, since clocks differ between replicas. Time is the <b>log time</b>, the highest
/// timestamp in the applied entries. So a record expires at the same entry on every replica. Not thread-safe.
/// <para>An <em>image</em> is a snapshot of the state. A record is <em>fetched</em> once it has been brought from the disk into memory. A
/// slot is <em>frozen</em> at the end of its move to another shard. A <em>register epoch</em> is a period in a leaderless mode (quorum or
/// async), in which writes bypass the log. A <em>hold</em> pauses expiry in one slot while a script runs. Members that are "not part of
/// the state" are local to this replica: they are neither replicated nor in images.</para>
/// </summary>
public sealed partial class StateMachine
{
    /// <summary>
    /// The most expired records that one entry removes, so that no entry takes long to apply. Later entries remove the
    /// others, which already count as missing.
    /// </summary>
    public const int MaxExpiredPerEntry = 1024;

    private readonly ChecksummedStore _store;

    /// <summary>The state before the first entry.</summary>
    /// <param name="store">An empty store, which this machine takes over.</param>
    /// <param name="slots">The shard's first slots, with slot epoch 1.</param>
    /// <param name="mode">The first mode.</param>
    /// <param name="ring">The first version of the ring.</param>
    /// <param name="level">The first format level.</param>
    public StateMachine(
        IRecordStore store, IReadOnlyList<Slot> slots, ShardMode mode = ShardMode.Raft, int ring = Ring.First,
        int level = FormatLevel.First)
        : this(
            store ?? throw new ArgumentNullException(nameof(store)),
            new ExpiryIndex(store.OpenIndex(KeySpace.Expiry)), new StagedKeys(store.OpenIndex(KeySpace.Staged)),
            new Ownership(WithFirstEpoch(slots)) { Mode = mode, RingVersion = ring },
            new SessionTable(), new IdempotencyTable(), LogIndex.Zero, Term.Zero, 0,
            (EpochState.None, LogIndex.Zero, false))
    {
        Level = level;
    }

    /// <summary>The state from an image. The machine takes ownership of all arguments.</summary>
    internal StateMachine(
        IRecordStore store, ExpiryIndex expiry, StagedKeys staged, Ownership ownership, SessionTable sessions, IdempotencyTable keys,
        LogIndex lastApplied, Term lastTerm, long logTimeMs,
        (EpochState State, LogIndex Configuration, bool IsJoint) epochs, Renewal renewal = default, ulong checksum = 0)
    {
        _store = new ChecksummedStore(store, checksum);
        Writer = new RecordWriter(this);
        Guards = new ScriptGuards(this);
        History = new KeyHistory(ownership, lastApplied);
        Expiry = expiry;
        Ownership = ownership;
        Sessions = sessions;
        IdempotencyKeys = keys;
        Lifetimes = new Lifetimes(sessions, keys);
        LastApplied = lastApplied;
        LastTerm = lastTerm;
        LogTimeMs = logTimeMs;
        Epochs = new EpochLog(Writer, epochs.State);
        Removals = new Removals(epochs.State.ModeEpoch);
        ConfigurationIndex = epochs.Configuration;
        IsConfigurationJoint = epochs.IsJoint;
        Renewal = renewal;
        MoveRules = new MoveRules(_store, expiry, staged, sessions, Lifetimes, ownership, Transactions);
        expiry.IsLocked = key => Transactions.HolderOf(key) is not null || IsHeldByScript(key);
        expiry.Held = ownership.Held;
    }

    /// <summary>Whether the last applied step of a move had an effect.</summary>
    internal bool LastStepTook { get; set; }

    /// <summary>The shard's slots, moves and state.</summary>
    public Ownership Ownership { get; }

    /// <summary>The shard's prepared writes and commit decisions of transactions.</summary>
    public TransactionTable Transactions { get; } = new();

    /// <summary>The last entry applied.</summary>
    public LogIndex LastApplied { get; private set; }

    /// <summary>The term of the last applied entry; 0 before the first.</summary>
    public Term LastTerm { get; private set; }

    /// <summary>The running checksum of the applied entries and their effects; none below <see cref="ReplayRule.Checksums"/>.</summary>
    public Checksum Checksum => _store.Checksum == 0 ? default : new(LastApplied, _store.Checksum);

    /// <summary>The highest stamp applied, in milliseconds since the Unix epoch; 0 before the first. Never decreases.</summary>
    public long LogTimeMs { get; internal set; }

    /// <summary>
    /// The log time at which the next record expires, or <see cref="long.MaxValue"/>. Not above <see cref="LogTimeMs"/>
    /// while expired records are still to be removed. Nothing expires while a register epoch runs, because log time is paused.
    /// </summary>
    /// <remarks>Sessions and idempotency keys do not count: see <see cref="NextTimeMs"/>.</remarks>
    public long NextExpiryMs => Epochs.State.IsRunning ? long.MaxValue : Expiry.NextMs;

    /// <summary>How many records have an expiry.</summary>
    public long ExpiringKeys => Expiry.Count - _store.Counts.Hidden.Expiring;

    /// <summary>
    /// The log time at which the leader must append a time entry, unless another entry comes first: for the next record that expires, for
    /// idempotency keys (<see cref="Lifetimes"/>), or for the end of a hold. <see cref="long.MaxValue"/> for never.
    /// </summary>
    public long NextTimeMs =>
        Epochs.State.IsRunning ? long.MaxValue : Math.Min(Math.Min(Expiry.NextMs, Guards.Holds.NextEndMs), Lifetimes.NextMs(LogTimeMs));

    /// <summary>
    /// The group's format level as of <see cref="LastApplied"/>. After a restore, <c>Replica</c> sets it from the
    /// configuration in the snapshot.
    /// </summary>
    public int Level
    {
        get => Lifetimes.Level;
        set => Lifetimes.Level = value;
    }

    /// <summary>The records, including expired ones that are not removed yet. Gets and scans hide the expired records.</summary>
    public IRecordView Records => _store;

    /// <summary>The records, to change them and to fetch them from the disk.</summary>
    internal ChecksummedStore Store => _store;

    /// <summary>The writer through which commands change the <see cref="Store"/>.</summary>
    internal RecordWriter Writer { get; }

    internal ExpiryIndex Expiry { get; }

    internal ScriptGuards Guards { get; }

    internal SessionTable Sessions { get; }

    internal IdempotencyTable IdempotencyKeys { get; }

    internal Lifetimes Lifetimes { get; }

    internal MoveRules MoveRules { get; }

    /// <summary>When each slot last lost a record, for retries of register writes. Not part of the state.</summary>
    internal Removals Removals { get; }

    /// <summary>The recent writes and removals of keys. Not part of the state.</summary>
    internal KeyHistory History { get; }

    /// <summary>Record versions at the end of the last register epoch; null if none has ended here. Not part of the state.</summary>
    internal LastEnd? LastEnd { get; private set; }

    /// <summary>Counts the reads that pick at random, so that each gets another seed. Not part of the state.</summary>
    internal ulong ReadPicks { get; set; }

    /// <summary>The current idempotency keys, in a view that later entries do not change.</summary>
    internal KeyImage KeyImage() => IdempotencyKeys.Snapshot();

    /// <summary>Open sessions, including expired ones that are not removed yet.</summary>
    public int SessionCount => Sessions.Count;

    /// <summary>Stored results of all sessions.</summary>
    public long RecordedResultCount => Sessions.ResultCount;

    /// <summary>Idempotency keys, including expired ones that are not removed yet, even if they were used again since.</summary>
    public long IdempotencyKeyCount => IdempotencyKeys.Count;

    /// <summary>Receives the changes of records, for watchers; null for none. Not part of the state.</summary>
    public EventLog? Events { get; set; }

    /// <summary>Receives the keyspace notifications of the entry under way; null while they are off.</summary>
    internal KeyEvents? KeyEvents { get; set; }

    /// <summary>Whether the entry after <see cref="LastApplied"/> is only partly applied.</summary>
    public bool IsPaused { get; private set; }

    /// <summary>The slot of a batch that has paused while its changes are written; null for none. All reads of it wait.</summary>
    internal Slot? HalfWritten { get; set; }

    /// <summary>Prepares for the entry after <see cref="LastApplied"/>.</summary>
    internal void BeginEntry(in Entry entry)
    {
        if (entry.Index != LastApplied.Next || IsPaused)
        {
            throw new InvalidOperationException($"Entry {entry} cannot be applied after {LastApplied}{(IsPaused ? " in a pause" : "")}.");
        }

        if (LastEpochChange == EpochChange.Ended)
        {
            Epochs.Forget(); // Drops the tombstones of the register epoch that the previous entry has ended.
        }

        if (entry.Term != LastTerm)
        {
            Guards.Holds.EndAll(); // The holds were for scripts of the previous leader.
        }

        Events?.Begin(entry.Index);
        LastEpochChange = EpochChange.None;
    }

    /// <summary>Lets reads see the commands of the entry that have ended so far.</summary>
    internal void PauseEntry() => IsPaused = true;

    /// <summary>Completes an entry once all of it is applied.</summary>
    internal void EndEntry(in Entry entry)
    {
        _store.EndEntry(entry, LogTimeMs, counts: Level >= ReplayRule.Checksums);
        History.RecentChanges.EndEntry(entry.Index);
        LastApplied = entry.Index;
        LastTerm = entry.Term;
        IsPaused = false;
    }

    /// <summary>
    /// The whole state, in a view that later entries do not change. Takes one reference per session, whatever the number of records.
    /// </summary>
    /// <param name="configuration">The group's configuration as of <see cref="LastApplied"/>, which becomes part of the
    /// image. Up to <see cref="StateImage.MaxConfigurationBytes"/>; must never change.</param>
    /// <param name="forBackup">Leaves out what no restore uses: renewal, checksum, transactions, guards, quotas, long results.</param>
    /// <exception cref="InvalidOperationException"><see cref="MayTakeImage"/> is false.</exception>
    public StateImage TakeImage(ReadOnlyMemory<byte> configuration, bool forBackup = false)
    {
        if (!MayTakeImage)
        {
            throw new InvalidOperationException("No image may be taken in the middle of an entry, or of the merge of a register epoch.");
        }

        var changes = _store.Cache?.Store?.TakeCheckpoint();
        var epochs = EpochStateCodec.Encode(Epochs.State, ConfigurationIndex, IsConfigurationJoint);
        var sessions = Array.FindAll(Sessions.Snapshot(), session => !forBackup || session.LongBytes == 0);
        return new(
            LastApplied, LastTerm, LogTimeMs, configuration, epochs, changes?.Records ?? _store.Snapshot(),
            Ownership.Slots, forBackup ? OwnershipCodec.Encode(Ownership, forBackup: true) : Ownership.Encoded, sessions,
            sessions.Sum(static session => (long)session.Weight), IdempotencyKeys.Snapshot())
        {
            Changes = changes,
            Renewal = forBackup ? default : Renewal,
            Checksum = forBackup ? 0 : _store.Checksum,
            Transactions = forBackup ? TransactionImage.Empty : Transactions.Snapshot(),
            Guards = forBackup ? default : Guards.Encode(),
        };
    }

    /// <summary>
    /// Reads a record that was fetched. The value stays valid. A frozen slot only answers
    /// <paramref name="stale"/> reads, since the target may already own it.
    /// </summary>
    public CommandResult Get(ReadOnlyMemory<byte> key, bool stale = false) => Get(key, stale, out _);

    /// <summary>Reads a fetched record, and also returns the log time at which it expires; 0 without a record or an expiry.</summary>
    internal CommandResult Get(ReadOnlyMemory<byte> key, bool stale, out long expiresAtMs)
    {
        expiresAtMs = 0;
        if (SlotRefusal(Slot.Of(key.Span), stale) is { } refusal)
        {
            return refusal;
        }

        if (!_store.TryGet(key.Span, out var record) || LogTime.IsExpired(record.ExpiresAtMs, LogTimeMs))
        {
            return CommandResult.Of(ResultCode.NotFound);
        }

        expiresAtMs = record.ExpiresAtMs;
        return new CommandResult(ResultCode.Ok, record.Version, record.KeepValue()) { ExpiresAtMs = Ownership.Time.ToWall(expiresAtMs) };
    }

    /// <summary>
    /// Reads a page of a scan from the applied state. The records are copies. Slots that are not owned are left out, and so are frozen
    /// ones unless <paramref name="stale"/>, since the target may already own them. <see cref="ScanPage.Slots"/> names the slots read.
    /// Records expire by the log time, or by <paramref name="nowMs"/> if that is later.
    /// </summary>
    /// <exception cref="InvalidOperationException">Records must come from the disk first.</exception>
    public ScanPage Scan(in ScanRequest request, bool stale = false, long nowMs = 0)
    {
        EmptyRange? empty = null;
        return TryScan(in request, stale, nowMs, ref empty) ?? throw new InvalidOperationException("Records were not fetched for a scan.");
    }

    /// <summary>Reads a page like <c>Scan</c>, but returns null if it has requested records from the disk.</summary>
    internal ScanPage? TryScan(in ScanRequest request, bool stale, long nowMs, ref EmptyRange? empty) =>
        ShardScans.TryRead(this, in request, stale, nowMs, ref empty);

    /// <summary>Whether a read of one key must wait for a transaction that has locked it; see <see cref="Part.HoldsUp"/>.</summary>
    internal bool HoldsUp(ReadOnlyMemory<byte> key, LogIndex firstBlockedAt) =>
        Transactions.HolderOf(key)?.HoldsUp(firstBlockedAt, LogTimeMs) == true;

    /// <summary>The prepared writes of a transaction whose locks make a scan wait; null for none.</summary>
    internal Part? ObstacleOf(ScanRequest request, ScanPage page, LogIndex firstBlockedAt) =>
        ShardScans.BlockingPartOf(this, request, page, firstBlockedAt);

    /// <summary>
    /// Why the applied state refuses a request for a slot; null if it does not. If the slot has left or is frozen, the refusal
    /// may be returned before the request enters the log, as the request certainly has no effect.
    /// </summary>
    internal CommandResult? SlotRefusal(Slot slot, bool stale)
    {
        if (Ownership.EpochOf(slot) == 0)
        {
            return Ownership.DepartureOf(slot) is { } to
                ? CommandResult.Of(new Reason.Moved(to.Epoch, to.Shard, to.Group))
                : CommandResult.Of(ResultCode.NotOwner);
        }

        if (stale || !Ownership.Frozen.Contains(slot))
        {
            return null;
        }

        if (Ownership.Unconfirmed.Contains(slot))
        {
            return CommandResult.Of(ResultCode.SlotMoving);
        }

        var move = Ownership.FrozenBy(slot);
        return CommandResult.Of(new Reason.Moving(move.Slots[slot].Next, move.TargetShard, move.Target));
    }

    /// <summary>
    /// Finds the stored result of a write in a session or under an idempotency key, if the write was executed. Changes nothing.
    /// </summary>
    /// <param name="command">The write.</param>
    /// <param name="answer">The stored result. Its version is correct only if <see cref="KnowsVersionOf"/>.</param>
    internal bool TryRecall(in Command command, out CommandResult answer)
    {
        answer = default;
        var slot = Slot.Of(command.Key.Span);
        var isKnown = command.WriteIdentity switch
        {
            WriteIdentity.InSession once => MoveRules.SessionKeyOf(once, slot) is { } key
                && Sessions.TryRecall(key, once, slot, LogTimeMs, out answer),
            WriteIdentity.ByKey once => IdempotencyKeys.TryRecall(once, in command, slot, LogTimeMs, out answer),
            _ => false,
        };
        if (isKnown && KnowsVersionOf(in command))
        {
            answer = Renamed(in answer, in command); // A forced recovery may have given the record a new version.
        }

        return isKnown;
    }

    /// <summary>
    /// A hash of the whole state: records with versions and expiry times, sessions, idempotency keys, log time and slots.
    /// Equal on all replicas that have applied the same entries, which the simulator checks. Takes time linear in the data.
    /// </summary>
    /// <param name="records">A view of all records, if some are on disk.</param>
    public ulong StateDigest(IRecordView? records = null) => StateHash.Of(this, records ?? _store, Checksum);

    private bool IsHeldByScript(ReadOnlySpan<byte> key) => Guards.Holds.Any && Guards.Holds.Has(Slot.Of(key));

    private static SlotEpochs WithFirstEpoch(IReadOnlyList<Slot> slots)
    {
        ArgumentNullException.ThrowIfNull(slots);
        return SlotEpochs.Of(SlotSet.Of(slots), SlotEpoch.First);
    }
}
