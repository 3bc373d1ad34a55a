using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Writes;

/// <summary>
/// Throttles writes that take far more <see cref="Work"/> to apply than their size suggests, such as copying a large collection. Every
/// request to a shard waits for all that is in the log before it. So heavy writes wait at the leader, and enter the log in <em>rounds</em>:
/// groups with a limited total of work. Other writes overtake them meanwhile.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Writes to one slot keep their order: while one waits here, the later ones queue behind it, whatever their work.</item>
/// <item>A round has one write at least. Once it is full, the next one begins when the whole log up to it is applied.</item>
/// <item>A transaction that watches a missing key waits for the earlier writes to its slots (<see cref="MissingKeys"/>). Such
/// transactions share a round if their slots differ.</item>
/// <item>A batch whose records are on disk waits until their sizes are known. Every replica needs them all in memory at once, so it is
/// refused if they are too large. In the log it would crash the nodes again at each start.</item>
/// </list>
/// </remarks>
internal sealed class HeavyWrites(ReplicaContext context, WritePath path) : ReplicaPart(context), IWriteStage
{
    // A flush is one pass of the replica over its inputs. A round is full when applying it would take this many flushes.
    private const int FlushesPerRound = 32;

    // A write is heavy if this many such writes would use up the work of one flush.
    private const int HeavyPerFlush = 16;

    // The number of arguments that is assumed for a command when only the size of its records is known.
    private const int TypicalArguments = 6;

    private readonly Queue<Waiter> _queue = new();
    private readonly Dictionary<Slot, int> _waitingBySlot = [];
    private readonly HashSet<Slot> _slotsOfRound = [];
    private long _maxBatchBytes = long.MaxValue;
    private int _replicas = 1;
    private long _roundWork;
    private bool _awaitsRecords;

    // The work of the writes that did not wait, and are not proposed yet.
    private long _lightWork;

    // The last entry of the present round. Null while a part of the round is not proposed yet.
    private LogIndex? _roundEnd = LogIndex.Zero;

    public WaitReason WaitsFor => WaitReason.Heavy;

    public Instant NextRelease => _queue.Count > 0 && !_awaitsRecords && HasRoundSpace ? Now : Instant.Never;

    /// <summary>The limits for entries that follow from <see cref="LimitBatches"/>.</summary>
    public EntryLimits Limits { get; private set; } = context.Options.Limits.For(long.MaxValue, replicas: 1);

    /// <summary>The most bytes of a Redis batch in the log.</summary>
    public int MaxLoggedBytes => LargeBatch.MaxBytesFor(_maxBatchBytes);

    // Whether the present round takes another write, or is applied, so that the next round can begin.
    private bool HasRoundSpace => _roundWork < MaxRoundWork || _roundEnd <= LastApplied;

    private long MaxRoundWork => (long)FlushesPerRound * Options.ApplyBytesPerFlush;

    private long HeavyWork => Math.Max(1, Options.ApplyBytesPerFlush / HeavyPerFlush);

    private bool IsAllApplied => !path.Proposals.HasGathered && LastApplied >= Raft.Log.LastIndex;

    /// <summary>Limits the bytes of the records that one batch names, given how many replicas share a node's memory.</summary>
    public void LimitBatches(long maxBytes, int replicas)
    {
        if (maxBytes != _maxBatchBytes || replicas != _replicas)
        {
            _maxBatchBytes = maxBytes;
            _replicas = replicas;
            Limits = Options.Limits.For(maxBytes, replicas);
        }
    }

    /// <summary>Whether a write to a slot waits here.</summary>
    public bool Holds(Slot slot) => _waitingBySlot.ContainsKey(slot);

    public Verdict Admit(in PendingWrite write)
    {
        var command = write.Parsed;

        // A batch with a guard comes from a ScriptRound, which has checked its size.
        if (command.Redis is { Head.Guard: null } and ({ IsLarge: true } or { Publishes: true }))
        {
            var batchBytes = (command.Step?.Share ?? command.Command).Value.Length;
            if (batchBytes > MaxLoggedBytes)
            {
                return new Verdict.Refuse(ExceededLimit.Refusal(ExceededLimit.IsTooLongFor(MaxLoggedBytes)));
            }
        }

        var work = WorkOf(in command, write.Script);
        var watchesMissing = command.Redis is { Watched.Count: > 0 } && command.Redis.WatchedMissingKeys.Any();

        // Once the light writes that are not proposed yet add up to a whole round, any further work counts as heavy.
        var isHeavy = work >= HeavyWork || (work > 0 && _lightWork >= MaxRoundWork);
        var mustWait = isHeavy
            || watchesMissing // Rule 3.
            || !IsKnownToFit(in command) // Rule 4.
            || MustQueueBehindOthers(in command); // Rule 1.
        if (!mustWait)
        {
            _lightWork += work;
            return Verdict.Pass;
        }

        // This queue may take only half of the replica's limit on waiting requests, so that other requests still get in.
        if (_queue.Count > Options.MaxWaiting / 2)
        {
            return Verdict.QueueFull;
        }

        var waiter = new Waiter(write) { WatchesMissing = watchesMissing };
        _queue.Enqueue(waiter);
        foreach (var slot in waiter.Slots)
        {
            _waitingBySlot[slot] = _waitingBySlot.GetValueOrDefault(slot) + 1;
        }

        return new Verdict.Wait(waiter);
    }

    public void Release(ClockReading clock)
    {
        _awaitsRecords = false;
        if (_roundEnd <= LastApplied)
        {
            _roundWork = 0;
            _slotsOfRound.Clear();
        }

        while (_roundWork < MaxRoundWork && _queue.TryPeek(out var next) && TryPrepare(next))
        {
            LeaveSlots(_queue.Dequeue());
            _slotsOfRound.UnionWith(next.Slots);

            // Each write counts as heavy at least, and with the larger of its estimated work and the work of reading its records.
            var estimatedWork = WorkOf(next.Parsed, next.Script);
            var readingWork = Work.OfRecords(next.NamedBytes, TypicalArguments);
            _roundWork += Math.Max(HeavyWork, Math.Max(estimatedWork, readingWork));
            if (next.NamedBytes > _maxBatchBytes)
            {
                path.Refuse(next, CommandResult.Of(new Reason.TooManyRecords(_maxBatchBytes)));
            }
            else
            {
                path.Pass(this, next);
            }
        }
    }

    public void ForgetRefused()
    {
        foreach (var refused in _queue.Where(static waiter => !waiter.IsHeld))
        {
            LeaveSlots(refused);
        }

        HeldRequests.ForgetRefused(_queue);
        _awaitsRecords = false;
    }

    /// <summary>Notes where the round ends. Call it after writes were proposed.</summary>
    public void Proposed()
    {
        if (!path.Proposals.HasGathered)
        {
            _lightWork = 0;
            _roundEnd ??= Raft.Log.LastIndex;
        }

        if (!Leads)
        {
            _roundEnd = LogIndex.Zero; // The next leader may replace the round.
        }
    }

    private static Command MarkAborted(in ParsedCommand transaction)
    {
        var batch = transaction.Step?.Share ?? transaction.Command;
        var aborted = batch with { Value = RedisBatchCodec.MarkAborted(batch.Value.Span) };
        return transaction.Step is { } step ? (step with { Share = aborted }).ToCommand() : aborted;
    }

    // False if the first write must wait longer: for records from the disk, or for the end of the round.
    private bool TryPrepare(Waiter first)
    {
        // Its records are measured only now, since earlier writes may have made them longer.
        first.Named ??= RecordsToMeasure(first.Parsed);
        if (first.Named is { } named && !named.TryMeasure(Machine.Store, _maxBatchBytes))
        {
            _awaitsRecords = true;
            return false;
        }

        _roundEnd = null;

        // This write must see all earlier writes to its slots applied. So the present round is declared full, and the write begins the next
        // one. That round also comes after the light writes that have arrived before any of the other waiting writes.
        var mayFollowUnapplied = !IsAllApplied && (!first.HasAwaitedRound || _slotsOfRound.Overlaps(first.Slots));
        if (first.WatchesMissing && mayFollowUnapplied)
        {
            foreach (var waiter in _queue)
            {
                waiter.HasAwaitedRound = true;
            }

            _roundWork = MaxRoundWork;
            return false;
        }

        // A write whose records are too large will be refused, so its watched keys need no check.
        var mustCheckMissingKeys = first.WatchesMissing && first.NamedBytes <= _maxBatchBytes;
        _awaitsRecords = mustCheckMissingKeys && !TryCheckMissingKeys(first);
        return !_awaitsRecords;
    }

    // Marks a transaction as aborted if a key that was missing at its WATCH may have been written since. It still goes into the log, which
    // may hold an earlier attempt. False if records were requested from the disk.
    private bool TryCheckMissingKeys(Waiter waiter)
    {
        var missing = waiter.Parsed.Redis!.WatchedMissingKeys;
        if (!Machine.Store.Fetch(missing.Select(static watched => watched.Key)))
        {
            return false;
        }

        if (missing.Any(watched => Machine.History.MissingKeys.MayBeWritten(Machine, watched.Key, watched.Moment)))
        {
            waiter.Parsed = ParsedCommand.Of(MarkAborted(waiter.Parsed));
        }

        return true;
    }

    private long WorkOf(in ParsedCommand command, ScriptRequest? script)
    {
        if (command.Redis is { } batch)
        {
            return RedisBatchCost.WorkOf(batch, Machine.Records, script?.TracedWork);
        }

        return command.Kind == CommandKind.Expire && Leads ? Work.OfExpire(Machine.Records, command.Command.Key) : 0;
    }

    private bool MustQueueBehindOthers(in ParsedCommand command) =>
        _queue.Count > 0 && command.Command.NamesKey && (command.Step is not null || Holds(command.Slot));

    private bool IsKnownToFit(in ParsedCommand command)
    {
        if (RecordsToMeasure(in command) is not { } named)
        {
            return true;
        }

        return named.TryMeasure(Machine.Store, _maxBatchBytes) && named.Bytes <= _maxBatchBytes;
    }

    // Null if the sizes of its records do not matter.
    private NamedRecords? RecordsToMeasure(in ParsedCommand command)
    {
        if (!(command.IsBatch || command.Kind == CommandKind.Expire) || !Leads)
        {
            return null;
        }

        var wholeShardFits = Machine.Store.Cache is not { IsWhole: false } && Machine.Records.Bytes <= Limits.NamedBytes;
        return wholeShardFits ? null : new NamedRecords(command.KeysToBegin());
    }

    private void LeaveSlots(Waiter waiter)
    {
        foreach (var slot in waiter.Slots)
        {
            if (--_waitingBySlot[slot] == 0)
            {
                _waitingBySlot.Remove(slot);
            }
        }
    }

    private sealed class Waiter(PendingWrite write) : HeldWrite(write, write.Deadline)
    {
        public Slot[] Slots { get; } = write.Parsed.Slots();

        public required bool WatchesMissing { get; init; }

        /// <summary>A round has been declared full since the write arrived.</summary>
        public bool HasAwaitedRound { get; set; }

        /// <summary>The records whose keys the write names; null if their sizes have not mattered so far.</summary>
        public NamedRecords? Named { get; set; }

        public long NamedBytes => Named?.Bytes ?? 0;
    }
}
