using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Collections;
using Flotilla.Shards.Epochs;
using Flotilla.Shards.ExactlyOnce;
using Flotilla.Shards.Image;
using Flotilla.Shards.Moves;
using Flotilla.Shards.Transactions;
using Flotilla.Shards.Watching;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards;

/// <summary>
/// Applies the entries of a shard's log to its records, in order. Deterministic: the state and every result depend on
/// the entries alone. It reads no clock (hazard 8). Time is the <b>log time</b>, the highest stamp applied so far. A
/// record expires when the log time reaches its expiry time, so at the same entry on every replica. Not thread-safe.
/// </summary>
public sealed partial class StateMachine
{
    /// <summary>
    /// The most expired records that one entry removes, so that no entry takes long to apply. Later entries remove the
    /// others, which already count as missing.
    /// </summary>
    public const int MaxExpiredPerEntry = 1024;

    private readonly ChecksummedStore _store;
    private readonly ExpiryIndex _expiry;
    private readonly SessionTable _sessions;
    private readonly IdempotencyTable _keys;
    private readonly MoveRules _moves;
    private readonly Removals _removals;
    private readonly Lifetimes _lifetimes;
    private LastEnd? _lastEnd; // the last epoch that ended here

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
            new Ownership(First(slots)) { Mode = mode, RingVersion = ring },
            new SessionTable(), new IdempotencyTable(), LogIndex.Zero, Term.Zero, 0,
            (EpochState.None, LogIndex.Zero, false))
    {
        Level = level;
    }

    /// <summary>The state from an image. The machine takes over all parts.</summary>
    internal StateMachine(
        IRecordStore store, ExpiryIndex expiry, StagedKeys staged, Ownership ownership, SessionTable sessions, IdempotencyTable keys,
        LogIndex lastApplied, Term lastTerm, long logTimeMs,
        (EpochState State, LogIndex Configuration, bool IsJoint) epochs, Renewal renewal = default, ulong checksum = 0)
    {
        _store = new ChecksummedStore(store, checksum);
        _changes = new ChangeSet(_store);
        _budget = new EntryBudget(_store);
        (MissingKeys, _removalMarks) = (new(lastApplied), new(lastApplied));
        _expiry = expiry;
        Ownership = ownership;
        _sessions = sessions;
        _keys = keys;
        _lifetimes = new Lifetimes(sessions, keys);
        LastApplied = lastApplied;
        LastTerm = lastTerm;
        LogTimeMs = logTimeMs;
        Epochs = new EpochLog(this, epochs.State);
        _removals = new Removals(epochs.State.ModeEpoch);
        ConfigurationIndex = epochs.Configuration;
        IsConfigurationJoint = epochs.IsJoint;
        Renewal = renewal;
        _moves = new MoveRules(_store, expiry, staged, sessions, _lifetimes, ownership, Transactions);
        expiry.IsLocked = key => Transactions.HolderOf(key) is not null;
        expiry.Held = ownership.Held;
    }

    /// <summary>Whether the last applied step of a move had an effect.</summary>
    internal bool LastStepTook { get; private set; }

    /// <summary>The shard's slots, moves and state.</summary>
    public Ownership Ownership { get; }

    /// <summary>The last entry applied.</summary>
    public LogIndex LastApplied { get; private set; }

    /// <summary>The term of that entry; 0 before the first.</summary>
    public Term LastTerm { get; private set; }

    /// <summary>The running checksum of the applied entries and their effects; none below <see cref="FormatLevel.Checksums"/>.</summary>
    public Checksum Checksum => _store.Checksum == 0 ? default : new(LastApplied, _store.Checksum);

    /// <summary>The highest stamp applied, in milliseconds since the Unix epoch; 0 before the first. Never decreases.</summary>
    public long LogTimeMs { get; private set; }

    /// <summary>
    /// The log time at which the next record expires, or <see cref="long.MaxValue"/>. Not above <see cref="LogTimeMs"/>
    /// while expired records are still to be removed. Never while a register epoch runs, because log time stands still.
    /// </summary>
    /// <remarks>
    /// Sessions and idempotency keys do not count: see <see cref="NextTimeMs"/>.
    /// </remarks>
    public long NextExpiryMs => Epochs.State.IsRunning ? long.MaxValue : _expiry.NextMs;

    /// <summary>How many records have an expiry.</summary>
    public long ExpiringKeys => _expiry.Count - _store.Counts.Hidden.Expiring;

    /// <summary>
    /// The log time at which the leader must enter the time, unless another entry comes before: for the next record that expires, or
    /// for idempotency keys (<see cref="Lifetimes"/>). <see cref="long.MaxValue"/> for never.
    /// </summary>
    public long NextTimeMs => Epochs.State.IsRunning ? long.MaxValue : Math.Min(_expiry.NextMs, _lifetimes.NextMs(LogTimeMs));

    /// <summary>
    /// The group's format level as of <see cref="LastApplied"/>. After a restore, <see cref="Replica"/> sets it from the
    /// configuration in the snapshot.
    /// </summary>
    public int Level
    {
        get => _lifetimes.Level;
        set => _lifetimes.Level = value;
    }

    /// <summary>
    /// The records, including expired ones that are not removed yet. Gets and scans hide these.
    /// </summary>
    public IRecordView Records => _store;

    /// <summary>The same as <see cref="Records"/>.</summary>
    internal ChecksummedStore Store => _store;

    /// <summary>The current idempotency keys, in a view that later entries do not change.</summary>
    internal KeyImage KeyImage() => _keys.Snapshot();

    /// <summary>Open sessions, including expired ones that are not removed yet.</summary>
    public int SessionCount => _sessions.Count;

    /// <summary>Stored results of all sessions.</summary>
    public long RecordedResultCount => _sessions.ResultCount;

    /// <summary>Idempotency keys, including expired ones that are not removed yet, even if they were used again since.</summary>
    public long IdempotencyKeyCount => _keys.Count;

    /// <summary>Receives the changes of records, for watchers; null for none. Not part of the state.</summary>
    public EventLog? Events { get; set; }

    /// <summary>
    /// The whole state, in a view that later entries do not change. Takes one reference per session, whatever the number of records.
    /// </summary>
    /// <param name="configuration">The group's configuration as of <see cref="LastApplied"/>, which becomes part of the
    /// image. Up to <see cref="StateImage.MaxConfigurationBytes"/>; must never change.</param>
    /// <param name="forBackup">Leaves out what earlier releases can't read: renewal, checksum, transactions, long results.</param>
    /// <exception cref="InvalidOperationException"><see cref="MayTakeImage"/> is false.</exception>
    public StateImage TakeImage(ReadOnlyMemory<byte> configuration, bool forBackup = false)
    {
        if (!MayTakeImage)
        {
            throw new InvalidOperationException("No image may be taken in the middle of an entry, or of the merge of a register epoch.");
        }

        var changes = _store.Cache?.Store?.TakeCheckpoint();
        var epochs = EpochStateCodec.Encode(Epochs.State, ConfigurationIndex, IsConfigurationJoint);
        var sessions = Array.FindAll(_sessions.Snapshot(), session => !forBackup || session.LongBytes == 0);
        return new(
            LastApplied, LastTerm, LogTimeMs, configuration, epochs, changes?.Records ?? _store.Snapshot(),
            Ownership.Slots, Ownership.Encoded, sessions,
            sessions.Sum(static session => (long)session.Weight), _keys.Snapshot())
        {
            Changes = changes,
            Renewal = forBackup ? default : Renewal,
            Checksum = forBackup ? 0 : _store.Checksum,
            Transactions = forBackup ? TransactionImage.Empty : Transactions.Snapshot(),
        };
    }

    /// <summary>
    /// Reads a record that was fetched. The value stays valid. A frozen slot only answers
    /// <paramref name="stale"/> reads, since the target may already own it.
    /// </summary>
    public CommandResult Get(ReadOnlyMemory<byte> key, bool stale = false) => Get(key, stale, out _);

    /// <summary>The same, with the expiry time of the record that was found; otherwise 0.</summary>
    internal CommandResult Get(ReadOnlyMemory<byte> key, bool stale, out long expiresAtMs)
    {
        expiresAtMs = 0;
        if (SlotRefusal(Slot.Of(key.Span), stale) is { } refusal)
        {
            return refusal;
        }

        // Not TryFind, which would show the changes of a paused Redis batch.
        if (!_store.TryGet(key.Span, out var record) || IsExpired(record.ExpiresAtMs, LogTimeMs))
        {
            return CommandResult.Of(ResultCode.NotFound);
        }

        expiresAtMs = record.ExpiresAtMs;
        return new CommandResult(ResultCode.Ok, record.Version, record.KeepValue()) { ExpiresAtMs = record.ExpiresAtMs };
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

    /// <summary>The same, or null if it has requested records from the disk.</summary>
    internal ScanPage? TryScan(in ScanRequest request, bool stale, long nowMs, ref EmptyRange? empty)
    {
        var slots = stale ? Ownership.Slots.Slots : Ownership.Served;
        nowMs = Math.Max(LogTimeMs, nowMs);
        return (!request.Counts || _expiry.FindFirst()) && ScanPages.Read(_store, slots, nowMs, in request, ref empty) is { } page
            ? page with
            {
                Slots = slots,
                Count = request.Counts && !_expiry.MayBeDue(nowMs) ? _store.Counts.Of(slots, in request) : null,
                Absences = request.Keys is { } keys && Level >= FormatLevel.Transactions ? AbsencesOf(keys, page) | 1 : 0,
            }
            : null;
    }

    /// <summary>
    /// Why the applied state refuses a request for a slot; null if it does not. If the slot has left or is frozen, this
    /// may be told before the request enters the log, as it certainly has no effect.
    /// </summary>
    internal CommandResult? SlotRefusal(Slot slot, bool stale) =>
        Ownership.EpochOf(slot) == 0 ? MovedHint.NotOwner(Ownership.DepartureOf(slot))
        : !stale && Ownership.Frozen.Contains(slot) ? MovedHint.Moving(Ownership.FrozenBy(slot), slot)
        : null;

    /// <summary>
    /// Finds the stored result of a write in a session or under an idempotency key, if the write was executed. Changes nothing.
    /// </summary>
    /// <param name="command">The write.</param>
    /// <param name="outlived">
    /// Also finds results whose key ended only because of a jump of log time, below <see cref="FormatLevel.Outages"/>. Only for
    /// retries, since a client may use a key again after its life.
    /// </param>
    /// <param name="answer">The stored result. Its version is right only if <see cref="KnowsVersionOf"/>.</param>
    internal bool TryRecall(in Command command, bool outlived, out CommandResult answer)
    {
        answer = default;
        var slot = Slot.Of(command.Key.Span);
        var isKnown = command.WriteIdentity switch
        {
            WriteIdentity.InSession once => _moves.SessionKeyOf(once, slot) is { } key
                && _sessions.TryRecall(key, once, slot, LogTimeMs, out answer),
            WriteIdentity.ByKey once => _keys.TryRecall(once, in command, slot, LogTimeMs, out answer)
                || (outlived && _lifetimes.TryRecallOutlived(once, in command, slot, LogTimeMs, out answer)),
            _ => false,
        };
        answer = isKnown && KnowsVersionOf(in command) ? Renamed(in answer, in command) : answer;
        return isKnown;
    }

    /// <summary>
    /// A hash of the whole state: records with versions and expiry times, sessions, idempotency keys, log time and slots.
    /// Equal on all replicas that have applied the same entries, which the simulator checks. Takes time linear in the data.
    /// </summary>
    /// <param name="records">A view of all records, if some are on disk.</param>
    public ulong StateDigest(IRecordView? records = null)
    {
        var visitor = new DigestVisitor(new StableHash(0));
        visitor.Hash.Add((ulong)LogTimeMs);
        if (!Checksum.IsNone)
        {
            visitor.Hash.Add(Checksum.Value);
        }

        foreach (var (epoch, slots) in Ownership.Slots.Runs())
        {
            visitor.Hash.Add(((ulong)epoch.Value << 32) | (uint)slots);
        }

        visitor.Hash.Add([.. Ownership.Encoded, .. Transactions.Snapshot().Encode().Span]);
        visitor.Hash.Add((ConfigurationIndex.Value << 1) | (IsConfigurationJoint ? 1UL : 0));
        Epochs.AddTo(ref visitor.Hash);
        visitor.Hash.Add(((ulong)Renewal.ModeEpoch << 32) | Renewal.Mark);
        visitor.Hash.Add(Renewal.EventsFrom);
        _sessions.AddTo(ref visitor.Hash);
        _keys.AddTo(ref visitor.Hash);
        (records ?? _store).Visit([], ref visitor);
        return visitor.Hash.Value;
    }

    private IEnumerable<Pause> Advance(long stampMs, int commands)
    {
        LogTimeMs = _lifetimes.Advance(LogTimeMs, stampMs);
        _lifetimes.RemoveExpired(LogTimeMs, commands);
        return _expiry.MayBeDue(LogTimeMs) ? RemoveExpired() : [];
    }

    private IEnumerable<Pause> RemoveExpired()
    {
        for (var left = MaxExpiredPerEntry; left > 0 && _expiry.MayBeDue(LogTimeMs);)
        {
            var keys = _expiry.Take(LogTimeMs, left);
            var waits = keys.Count == 0 && _expiry.MayBeDue(LogTimeMs);
            left -= keys.Count;
            var garbage = keys is [.., var last] && HiddenKeys.Is(HiddenKind.Garbage, last) ? new Garbage() : null;
            var removal = _store.ForEach(keys.SkipLast(garbage is null ? 0 : 1), static key => key, RemoveExpired)
                .Concat(garbage?.Collect(keys[^1], left, _store, _expiry, LogTimeMs) ?? []);
            foreach (var pause in waits ? [Pause.ForRecords] : removal)
            {
                yield return pause;
            }

            left -= garbage?.Removed ?? 0;
        }
    }

    private void RemoveExpired(byte[] key)
    {
        if (!HiddenRange.Contains(key) && _store.TryGet(key, out var record))
        {
            Events?.Add(ShardEventKind.Expire, key, [], record.Version);
            MissingKeys.Note(key, record.Version, Entry.Index);
            _removalMarks.Note(key, Entry.Index);
        }

        KeepEnd(key);
        DropPages(key, []);
        _store.Remove(key);
        _removals.Note(key, Epochs.State.ModeEpoch);
    }

    /// <summary>Whether a record with this expiry time has expired at this log time.</summary>
    internal static bool IsExpired(long expiresAtMs, long logTimeMs) => expiresAtMs != 0 && logTimeMs >= expiresAtMs;

    private static SlotEpochs First(IReadOnlyList<Slot> slots)
    {
        ArgumentNullException.ThrowIfNull(slots);
        return SlotEpochs.Of(SlotSet.Of(slots), SlotEpoch.First);
    }

    private struct DigestVisitor(StableHash hash) : IRecordVisitor
    {
        public StableHash Hash = hash;

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            Hash.Add(key);
            Hash.Add(value);
            Hash.Add(((ulong)version.SlotEpoch << 32) | version.ModeEpoch);
            Hash.Add(version.Counter);
            Hash.Add(version.Sub);
            Hash.Add((ulong)expiresAtMs);
            return true;
        }
    }
}
