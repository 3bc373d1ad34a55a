using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Redis;
using Flotilla.Shards.Transactions;
using Flotilla.Topology;

namespace Flotilla.Shards;

/// <summary>
/// Writes that take far more <see cref="Work"/> than their bytes, and wait at the leader for their turn. Every request to a shard
/// waits for all that is in its log. So these enter the log in short rounds, and other writes overtake them.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>No write here is in a log, so every refusal is definite.</item>
/// <item>Writes to one slot keep their order: while one waits here, the later ones queue behind it, whatever their work.</item>
/// <item>A round has one write at least. Once it is full, the next one begins when the whole log up to it is applied.</item>
/// <item>Below <see cref="FormatLevel.WholeTransactions"/>, a Redis batch that may be cut begins a round. All earlier writes to its slot
/// are applied then. So its records show whether it will run to its end, and otherwise it is refused.</item>
/// <item>So does a transaction that watches a missing key (<see cref="MissingKeys"/>).</item>
/// <item>A batch whose records are on disk waits until their sizes are known. Every replica needs them all in memory at once, so it is
/// refused if they are too large. In the log it would end the nodes again at each start.</item>
/// <item>Below <see cref="FormatLevel.EntryLimits"/> an entry has no budget. So it ends after a batch that may copy a collection, however
/// small that is now.</item>
/// </list>
/// </remarks>
internal sealed class HeavyWrites(ReplicaOptions options, WaitingWrites writes)
{
    private const int FlushesPerRound = 8;
    private const int HeavyPerFlush = 64;

    private readonly Queue<Waiter> _queue = new();
    private readonly Dictionary<Slot, int> _slots = []; // how many wait for each
    private int _replicas = 1;
    private long _roundWork;
    private long _lightWork; // of the writes that did not wait, and are not proposed yet
    private bool _awaitsRecords;
    private LogIndex? _roundEnd = LogIndex.Zero; // null while a part of the round is not proposed yet

    /// <summary>Writes without an answer.</summary>
    public int Count => _queue.Count;

    /// <summary>A time not after the earliest deadline of the waiting writes.</summary>
    public Instant EarliestDeadline { get; private set; } = Instant.Never;

    /// <summary>The most bytes of the records that one batch names.</summary>
    public long MaxBatchBytes { get; private set; } = long.MaxValue;

    /// <summary>The limits for entries that follow from <see cref="MaxBatchBytes"/>.</summary>
    public EntryLimits Limits { get; private set; } = options.Limits.For(long.MaxValue, replicas: 1);

    private long MaxRoundWork => (long)FlushesPerRound * options.ApplyBytesPerFlush;

    private long HeavyWork => Math.Max(1, options.ApplyBytesPerFlush / HeavyPerFlush);

    /// <inheritdoc cref="Replica.LimitBatches"/>
    public void LimitBatches(long maxBytes, int replicas)
    {
        if (maxBytes != MaxBatchBytes || replicas != _replicas)
        {
            MaxBatchBytes = maxBytes;
            _replicas = replicas;
            Limits = options.Limits.For(maxBytes, replicas);
        }
    }

    /// <summary>Whether the next flush can release a write.</summary>
    public bool IsDue(LogIndex applied) => _queue.Count > 0 && !_awaitsRecords && (_roundWork < MaxRoundWork || _roundEnd <= applied);

    /// <summary>Whether a write to a slot waits here.</summary>
    public bool Holds(Slot slot) => _slots.ContainsKey(slot);

    /// <summary>Takes a write if it must wait, or refuses it if too many do. Its memory must not change until its answer.</summary>
    public bool TryHold(RequestId id, in Command command, Instant deadline, Raft.Raft raft, StateMachine machine, ReplicaOutput output)
    {
        var mustWait = _queue.Count > 0 && command.NamesKey
            && (command.Kind == CommandKind.Transact || _slots.ContainsKey(Slot.Of(command.Key.Span)));
        var (mayBeCut, work, watchesMissing) = (false, 0L, false);
        if (BatchOf(in command) is { } batch)
        {
            mayBeCut = raft.Level == FormatLevel.RedisCommands && batch.Commands.Count > 1
                && RedisBatchCost.MayBeCut(in batch, machine.Records, options.MaxValueBytes);
            work = RedisBatchCost.WorkOf(in batch, machine.Records);
            watchesMissing = batch.Watched.Count > 0 && MissingOf(batch).Any();
            mustWait |= EndsEntry(batch, raft);
        }
        else if (command.Kind == CommandKind.Expire && raft.Role == Role.Leader)
        {
            work = Work.OfExpire(machine.Records, command.Key);
        }

        var named = ToMeasure(in command, raft, machine);
        mustWait |= mayBeCut || watchesMissing || work >= HeavyWork || (work > 0 && _lightWork >= MaxRoundWork)
            || named?.TryMeasure(machine.Store, LimitOf(raft)) == false || named?.Bytes > LimitOf(raft);
        _lightWork += mustWait ? 0 : work;
        if (mustWait && _queue.Count > options.MaxWaiting / 2)
        {
            output.Replies.Add((id, Busy.Of(BusyCause.Queue))); // The other half stays free for other requests.
        }
        else if (mustWait)
        {
            var slots = StateMachine.SlotsOf(in command);
            _queue.Enqueue(new Waiter(id, command, slots, deadline, mayBeCut, watchesMissing));
            foreach (var slot in slots)
            {
                _slots[slot] = _slots.GetValueOrDefault(slot) + 1;
            }

            EarliestDeadline = Instant.Min(EarliestDeadline, deadline);
        }

        return mustWait;
    }

    /// <summary>Refuses writes at their deadline, and passes on those whose turn it is. Call it before writes are proposed.</summary>
    public void Release(Raft.Raft raft, StateMachine machine, Instant now, ReplicaOutput output)
    {
        if (now >= EarliestDeadline)
        {
            Refuse(now, Busy.Of(BusyCause.LargeWrites), output);
        }

        (_roundWork, _awaitsRecords) = (_roundEnd <= machine.LastApplied ? 0 : _roundWork, false);
        while (_roundWork < MaxRoundWork && _queue.TryPeek(out var next))
        {
            next.Named ??= ToMeasure(next.Command, raft, machine); // Only now, since earlier writes may have made them longer.
            _awaitsRecords = next.Named?.TryMeasure(machine.Store, LimitOf(raft)) == false;
            if (_awaitsRecords)
            {
                return;
            }

            _roundEnd = null;
            if ((next.MayBeCut || next.WatchesMissing) && !next.BeginsRound && !IsSettled(raft, machine))
            {
                (next.BeginsRound, _roundWork) = (true, MaxRoundWork);
                return;
            }

            var command = next.Command;
            _awaitsRecords = next.WatchesMissing && !(next.Named?.Bytes > LimitOf(raft)) && !TryJudge(ref command, machine);
            if (_awaitsRecords)
            {
                return;
            }

            Forget(_queue.Dequeue());
            var batch = BatchOf(in command);
            var work = batch is not null ? RedisBatchCost.WorkOf(batch.Value, machine.Records)
                : command.Kind == CommandKind.Expire ? Work.OfExpire(machine.Records, command.Key)
                : 0;
            _roundWork += Math.Max(HeavyWork, Math.Max(work, Work.OfRecords(next.Named?.Bytes ?? 0, arguments: 6)));
            if (next.Named?.Bytes > LimitOf(raft))
            {
                output.Replies.Add((next.Id, new CommandResult(ResultCode.Overloaded, new(0, 0, (ulong)MaxBatchBytes, 0), default)));
            }
            else if (next.MayBeCut && raft.Level < FormatLevel.WholeTransactions && RefusalOf(next, batch!.Value, machine) is { } refusal)
            {
                output.Replies.Add((next.Id, refusal));
            }
            else
            {
                writes.Gather(next.Id, in command, next.Deadline);
                if (batch is not null && EndsEntry(batch.Value, raft))
                {
                    writes.EndEntry();
                }
            }
        }
    }

    /// <summary>Call it after writes were proposed. If some were refused, so are those here, which must not overtake them.</summary>
    public void Proposed(Raft.Raft raft, ReplicaOutput output)
    {
        _lightWork = writes.HasGathered ? _lightWork : 0;
        if ((raft.Role == Role.Leader ? writes.Refusal : CommandResult.Of(ResultCode.NotLeader)) is { } refusal)
        {
            Refuse(Instant.Never, refusal, output);
        }

        if (raft.Role != Role.Leader)
        {
            _roundEnd = LogIndex.Zero; // The next leader may replace the round.
        }
        else if (_roundEnd is null && !writes.HasGathered)
        {
            _roundEnd = raft.Log.LastIndex;
        }
    }

    private static bool EndsEntry(in DecodedBatch batch, Raft.Raft raft) =>
        raft.Level < FormatLevel.EntryLimits && RedisBatchCost.Copies(in batch);

    private static DecodedBatch? BatchOf(in Command command) =>
        command.Kind is CommandKind.RedisBatch or CommandKind.Transact
        && TransactionStep.ShareOf(in command) is { Kind: CommandKind.RedisBatch } batch
            ? RedisBatch.Decode(in batch)
            : null;

    // A Redis batch that has run only gets its stored result. The records of a slot that is still arriving may be incomplete.
    private static CommandResult? RefusalOf(Waiter waiter, in DecodedBatch batch, StateMachine machine) =>
        machine.SlotRefusal(waiter.Slots[0], stale: false)
        ?? (!machine.TryRecall(waiter.Command, outlived: false, out _) && RedisBatchCost.MayBeCut(in batch, machine.Records, 0)
            ? CommandResult.Of(ResultCode.NeedsUpgrade) : null);

    private static IEnumerable<(ReadOnlyMemory<byte> Key, Data.Version Moment)> MissingOf(DecodedBatch batch) =>
        batch.Watched.Where(one => MissingKeys.IsMoment(batch.Head, one.Version));

    // Also a spoilt transaction goes into the log, where an earlier attempt may be. False if it has requested records from the disk.
    private static bool TryJudge(ref Command command, StateMachine machine)
    {
        var missing = MissingOf(RedisBatch.Decode(in command));
        var isFetched = machine.Store.Fetch(missing.Select(static one => one.Key));
        if (isFetched && missing.Any(one => machine.MissingKeys.MayBeWritten(machine, one.Key, one.Moment)))
        {
            command = command with { Value = RedisBatchCodec.Spoil(command.Value.Span) };
        }

        return isFetched;
    }

    private bool IsSettled(Raft.Raft raft, StateMachine machine) => !writes.HasGathered && machine.LastApplied >= raft.Log.LastIndex;

    // Before that level all records fit into memory.
    private long LimitOf(Raft.Raft raft) => raft.Level >= FormatLevel.RecordsOnDisk ? MaxBatchBytes : long.MaxValue;

    // Null if the whole shard is in memory, and fits there at every replica.
    private NamedRecords? ToMeasure(in Command command, Raft.Raft raft, StateMachine machine) =>
        command.Kind is CommandKind.RedisBatch or CommandKind.Atomic or CommandKind.Expire or CommandKind.Transact
        && raft.Role == Role.Leader
        && (machine.Store.Cache is { IsWhole: false } || machine.Records.Bytes > Limits.NamedBytes) ? new NamedRecords(in command) : null;

    private void Refuse(Instant until, CommandResult refusal, ReplicaOutput output)
    {
        EarliestDeadline = Instant.Never;
        for (var n = _queue.Count; n > 0; n--)
        {
            var waiter = _queue.Dequeue();
            if (waiter.Deadline <= until)
            {
                Forget(waiter);
                output.Replies.Add((waiter.Id, refusal));
            }
            else
            {
                _queue.Enqueue(waiter);
                EarliestDeadline = Instant.Min(EarliestDeadline, waiter.Deadline);
            }
        }
    }

    private void Forget(Waiter waiter)
    {
        foreach (var slot in waiter.Slots)
        {
            if (--_slots[slot] == 0)
            {
                _slots.Remove(slot);
            }
        }
    }

    private sealed record Waiter(RequestId Id, Command Command, Slot[] Slots, Instant Deadline, bool MayBeCut, bool WatchesMissing)
    {
        public bool BeginsRound { get; set; }

        public NamedRecords? Named { get; set; }
    }
}
