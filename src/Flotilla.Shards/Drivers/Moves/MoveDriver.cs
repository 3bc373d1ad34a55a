using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// Drives all slot moves from and to one shard, during one term of its leader. A <em>move</em> transfers slots, with their records, from a
/// source shard to a target shard. The source sends the records in <em>chunks</em>, freezes the slots, and hands them over. Afterwards it
/// <em>purges</em> (deletes) its own copies.
/// <para>The driver reads the applied state and the messages from other shards' leaders. It returns <em>steps</em> (log entries to propose)
/// and messages to send. It has no I/O and no state that must survive: each term has a new driver, and the driver of a replaced leader does
/// no harm.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>Progress.</b> Each move waits for one thing at a time and repeats its request for it. Repeated messages are
/// answered from the applied state. A move whose target is silent or refuses is cancelled if it is not frozen yet. A
/// frozen move is accepted or aborted as soon as the target's log takes one entry. Moves are independent, so a stuck
/// one delays no other. Only the notice that a move is over waits: for the older open moves to the same target.</item>
/// <item><b>Bounded memory and time.</b> A move holds the keys that changed during two rounds, and a window of chunks plus one. Each
/// step examines a limited number of records per move. The node's rate limit (<em>allowance</em>) bounds the bytes of all moves.</item>
/// </list>
/// <para>Not thread-safe: the shard loop owns the driver, and calls it on the state machine's thread.</para>
/// </remarks>
public sealed class MoveDriver
{
    // What a purge is charged against the rate limit: for each record that it deletes, and for each that it examines.
    private const int PurgedRecordBytes = 32;
    private const int PurgeVisitBytes = 2;

    private readonly MoveOptions _options;
    private readonly ShardId _shard;
    private readonly GroupId _group;
    private readonly Term _term;
    private readonly SortedList<LogIndex, SourceMove> _moves = [];
    private readonly HashSet<GroupId> _retiredGroups = [];
    private readonly TargetMoves _target;
    private readonly List<MoveMessage.Answer> _answers = [];
    private (ShardLogEntry.Purge Step, Instant At)? _proposedPurge;
    private bool _hasNews;

    /// <summary>Creates the driver for one term of the leader.</summary>
    /// <param name="options">Times and sizes.</param>
    /// <param name="shard">This shard.</param>
    /// <param name="group">This shard's group.</param>
    /// <param name="term">The term in which this replica leads.</param>
    public MoveDriver(MoveOptions options, ShardId shard, GroupId group, Term term)
    {
        ArgumentNullException.ThrowIfNull(options);
        _options = options;
        _shard = shard;
        _group = group;
        _term = term;
        _target = new TargetMoves(options, shard);
        NextDeadline = Instant.Never;
    }

    /// <summary>When <see cref="Step"/> has work, unless a message, an applied entry or more allowance comes first.</summary>
    public Instant NextDeadline { get; private set; }

    /// <summary>
    /// The slots that the ring assigns to this shard, in its latest view of the cluster. Offers of others are
    /// postponed. All slots at first.
    /// </summary>
    public SlotSet DesiredSlots
    {
        get => _target.DesiredSlots;
        set => _target.DesiredSlots = value;
    }

    /// <inheritdoc cref="ReplicaMoves.SlotsAtRisk"/>
    public SlotSet SlotsAtRisk { get; set; } = SlotSet.Empty;

    /// <summary>
    /// Whether this shard's nodes have memory and disk for more records. Otherwise no move to this shard begins, and staging
    /// waits. Slots that are already frozen still arrive.
    /// </summary>
    public bool HasMemory
    {
        get => _target.HasMemory;
        set => _target.HasMemory = value;
    }

    /// <summary>
    /// The last entry that all in-sync members hold, in the modes sync and chain; null if a majority is enough. The
    /// source learns of an Accept only when all these members hold it, because it then deletes its copies.
    /// </summary>
    public LogIndex? HeldByAll
    {
        get => _target.HeldByAll;
        set => _target.HeldByAll = value;
    }

    /// <summary>
    /// The entry of the next Accept that all in-sync members must hold before the source learns of it; null if none waits.
    /// </summary>
    internal LogIndex? Awaited => _target.Awaited;

    /// <summary>Receives a message about a move from the leader of another shard.</summary>
    public void Receive(MoveMessage message)
    {
        ArgumentNullException.ThrowIfNull(message);
        _hasNews = true;
        if (message is MoveMessage.Answer answer)
        {
            if (answer.Id.Source == _group)
            {
                _answers.Add(answer);
            }
        }
        else if (message.Id.Source != _group)
        {
            _target.Hear(message);
        }
    }

    /// <summary>Notes that a group is permanently retired. Moves to it end, and it need not be notified of their outcome.</summary>
    public void TargetIsGone(GroupId group) => _retiredGroups.Add(group);

    /// <summary>Continues all moves. Call this at <see cref="NextDeadline"/>, after messages, and after entries were applied.</summary>
    /// <param name="machine">The applied state. Nothing happens until it includes an entry of this leader's term.</param>
    /// <param name="now">The monotonic clock.</param>
    /// <param name="allowance">The bytes of chunks that may be sent now; the last chunk may exceed it. At 0 or below,
    /// only what can't wait is sent, and nothing is purged.</param>
    /// <param name="output">Receives the steps and messages.</param>
    public void Step(StateMachine machine, Instant now, long allowance, MoveOutput output)
    {
        ArgumentNullException.ThrowIfNull(machine);
        ArgumentNullException.ThrowIfNull(output);
        if (machine.LastTerm != _term)
        {
            NextDeadline = Instant.Never; // The caller runs this again when the term's first entry, a no-op, is applied.
            return;
        }

        _hasNews = false;
        SyncWithAppliedState(machine, now);
        if (machine.Ownership.IsRolledBack)
        {
            // The shard answers no source and purges nothing until its slots are repaired (RecoveryRules).
            _target.DropMessages();
            machine.Store.Moving.Clear();
            NextDeadline = Instant.Never;
            return;
        }

        var clock = new ShardClock(StampMs, machine.Ownership.Time.OffsetMs);
        _target.Clock = clock;
        _target.Step(machine, now, allowance, output);
        var earliestDeadline = Instant.Never;
        var allowanceLeft = allowance; // The moves share this. The purge gets the full allowance, since moves may wait for it.
        foreach (var outgoing in machine.Ownership.Outgoing)
        {
            var move = _moves[outgoing.Begin];
            if (_retiredGroups.Contains(outgoing.Target))
            {
                EndWithoutTarget(outgoing, machine.Level, now, output);
                continue;
            }

            move.Clock = clock;
            earliestDeadline = Instant.Min(earliestDeadline, move.Step(outgoing, machine, now, ref allowanceLeft, output));
        }

        // The store reports each change of a record to the moves in this list.
        machine.Store.Moving.Clear();
        machine.Store.Moving.AddRange(_moves.Values.Select(static move => move.Records).OfType<MovingRecords>());
        Purge(machine, now, allowance, output);
        NextDeadline = Instant.Min(earliestDeadline, _proposedPurge?.At.PlusMs(_options.RetryMs) ?? Instant.Never);
    }

    /// <summary>Whether new writes must wait, because a move can't keep up with the shard's writes.</summary>
    public bool HoldsWrites => _moves.Count > 0 && _moves.Values.Any(static move => move.HoldsWrites);

    /// <inheritdoc cref="TargetMoves.StagesForOtherNodes"/>
    public bool StagesForOtherNodes => _target.StagesForOtherNodes;

    /// <summary>The timestamp that a log entry would get now. Set it before each <see cref="Step"/>.</summary>
    public long StampMs { get; set; }

    /// <summary>Whether a message has arrived since the last step.</summary>
    public bool HasNews => _hasNews;

    /// <summary>The moves from this shard, oldest first.</summary>
    public IReadOnlyList<MoveStatus> Progress(StateMachine machine, Instant now)
    {
        ArgumentNullException.ThrowIfNull(machine);
        return [.. machine.Ownership.Outgoing.Where(m => _moves.ContainsKey(m.Begin)).Select(m => _moves[m.Begin].Progress(m, now))];
    }

    // Creates and removes the drivers of single moves as the applied state requires, and passes on answers.
    private void SyncWithAppliedState(StateMachine machine, Instant now)
    {
        for (var i = _moves.Count - 1; i >= 0; i--)
        {
            if (!machine.Ownership.OutgoingByBegin.ContainsKey(_moves.GetKeyAtIndex(i)))
            {
                _moves.RemoveAt(i);
            }
        }

        foreach (var begin in machine.Ownership.OutgoingByBegin.Keys)
        {
            if (!_moves.ContainsKey(begin))
            {
                _moves.Add(begin, new SourceMove(_options, _shard, new MoveId(_group, begin), _term, now));
            }
        }

        foreach (var answer in _answers)
        {
            if (_moves.TryGetValue(answer.Id.Begin, out var move))
            {
                move.Hear(answer, now);
            }
        }

        _answers.Clear();
    }

    // Ends a move whose target has retired. A shard that has accepted slots does not retire by itself before the source has closed the
    // move. But a target that an operator has discarded may have served frozen slots, or moved them on, so they need a repair.
    private void EndWithoutTarget(OutgoingMove move, int level, Instant now, MoveOutput output)
    {
        ShardLogEntry step = move.Phase switch
        {
            OutgoingPhase.Copying => new ShardLogEntry.Cancel(move.Begin),
            OutgoingPhase.Frozen when level >= FormatLevel.SlotRepair => new ShardLogEntry.Claim(move.Slots),
            OutgoingPhase.Frozen => new ShardLogEntry.Unfreeze(move.Begin),
            _ => new ShardLogEntry.Close(move.Begin),
        };
        _moves[move.Begin].Propose(step, now, output);
    }

    // A purge scans the whole shard, so it waits for larger running moves, and a shard that is about to retire needs none. It also waits
    // while it would delete what may be the last copy of a slot. But it never waits if its slots or their space are needed.
    private bool PurgeWaits(StateMachine machine)
    {
        var ownership = machine.Ownership;
        var hasBegun = ownership.Purge.Walking is not null;
        var isNeededNow = !HasMemory || _target.Postponed.Overlaps(ownership.ToPurge);
        if (hasBegun || isNeededNow)
        {
            return false;
        }

        var waitsForMoves = machine.Records.Bytes >= _options.LargeShardBytes && ownership.Leaving.Count > ownership.ToPurge.Count;
        var isAboutToRetire = ownership is { State: ShardState.Leaving, Slots.Count: 0 };
        return waitsForMoves || isAboutToRetire || ownership.ToPurge.Overlaps(SlotsAtRisk);
    }

    // A purge is throttled like a move, so that clients notice neither.
    private void Purge(StateMachine machine, Instant now, long allowance, MoveOutput output)
    {
        // The data of a retired shard is deleted as a whole.
        if (machine.Ownership.ToPurge.IsEmpty || machine.Ownership.State == ShardState.Retired)
        {
            _proposedPurge = null;
            return;
        }

        var walk = machine.Ownership.Purge;
        var beginsNewWalk = walk.Walking is null;

        // A purge walks through the shard's keys, one step per log entry. If the applied state still calls for the step that was proposed
        // last, that step is under way, and is repeated only after a pause.
        var nextWalkNumber = beginsNewWalk ? walk.Walk + 1 : walk.Walk;
        var isUnderWay = _proposedPurge is { } last && now.MsSince(last.At) < _options.RetryMs
            && last.Step.Walk == nextWalkNumber
            && last.Step.From.Span.SequenceEqual(beginsNewWalk ? [] : walk.At);
        if (isUnderWay)
        {
            return;
        }

        _proposedPurge = null; // So no retry is scheduled if the purge has to wait.
        if (allowance <= 0 || PurgeWaits(machine))
        {
            return;
        }

        if (walk.Next(machine.Store, _options.PurgeVisits, out var deletedRecords) is { } step)
        {
            _proposedPurge = (step, now);
            output.Steps.Add(step);
            output.Spent += (deletedRecords * PurgedRecordBytes) + ((long)_options.PurgeVisits * PurgeVisitBytes);
        }
    }
}
