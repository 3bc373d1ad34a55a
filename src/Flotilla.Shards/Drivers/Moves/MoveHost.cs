using Flotilla.Raft;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// Connects a replica to the <see cref="MoveDriver"/>, which moves slots and their records between shards. Only a leader drives moves, so
/// this class creates a driver for each term in which the replica leads, and runs the driver only when it may have work. A follower drops
/// messages about moves; their senders repeat them.
/// <para>This class also keeps the <see cref="Allowance"/>, a token bucket that throttles moves so that they do not slow down
/// clients.</para>
/// </summary>
internal sealed class MoveHost(MoveOptions options, ShardId shard, GroupId group)
{
    private readonly MoveOutput _output = new();
    private readonly List<ShardLogEntry> _requestedSteps = [];
    private MoveDriver? _driver;
    private Term _term;
    private SlotSet _desiredSlots = SlotSet.All;
    private LogIndex _appliedAtLastRun;
    private long _spentSinceRefill;
    private bool _mustRunDriver;
    private bool _acceptsProposals;

    /// <summary>
    /// How far the allowance may fall below zero. Urgent data is sent even without allowance, and is subtracted too. Without this limit, a
    /// burst of urgent data would stop all other move traffic for a long time.
    /// </summary>
    private const long MaxDebtBytes = 256 << 10;

    /// <summary>
    /// The bytes that moves may still use. The node refills it with <see cref="Allow"/>. Sending records, receiving records from another
    /// node, and deleting the records of slots that have left all subtract from it.
    /// </summary>
    public long Allowance { get; private set; }

    /// <summary>When <see cref="Step"/> has work, if nothing is received or applied before.</summary>
    public Instant NextDeadline
    {
        get
        {
            if (_driver is null || !_acceptsProposals)
            {
                return Instant.Never;
            }

            // The default instant is in the past, so requested steps are due at once.
            return _requestedSteps.Count > 0 ? default : _driver.NextDeadline;
        }
    }

    /// <summary>The slots that the hash ring assigns to this shard. Offers of other slots are postponed.</summary>
    public SlotSet DesiredSlots
    {
        get => _desiredSlots;
        set
        {
            _desiredSlots = value;
            if (_driver is not null)
            {
                _driver.DesiredSlots = value;
            }
        }
    }

    /// <summary>This shard and its group.</summary>
    public ShardKey Key => new(shard, group.Value);

    /// <inheritdoc cref="ReplicaMoves.SlotsAtRisk"/>
    public SlotSet SlotsAtRisk
    {
        get;
        set
        {
            field = value;
            Wake();
        }
    } = SlotSet.Empty;

    /// <summary>Whether this shard's nodes have memory and disk space for the records of an incoming move.</summary>
    public bool HasMemory { get; set; } = true;

    /// <summary>The timestamp that a log entry would get now. Set it before each <see cref="Step"/>.</summary>
    public long StampMs { get; set; }

    /// <summary>Whether new writes must wait, because a move can't keep up with them.</summary>
    public bool HoldsWrites => _driver is { HoldsWrites: true };

    /// <summary>Whether the records of a move are arriving from another node, which uses up allowance.</summary>
    public bool StagesForOtherNodes => _driver is { StagesForOtherNodes: true };

    /// <summary>
    /// Adds bytes to the allowance. The sum is capped at <paramref name="maxSavedBytes"/>, or at <paramref name="bytes"/> if that is more.
    /// </summary>
    /// <returns>The bytes that were spent since the last call.</returns>
    public long Allow(long bytes, long maxSavedBytes)
    {
        var mayBeWaitingForAllowance = Allowance <= 0 && _driver is not null;
        _mustRunDriver |= mayBeWaitingForAllowance;
        Allowance = Math.Min(Allowance + bytes, Math.Max(bytes, maxSavedBytes));
        var spent = _spentSinceRefill;
        _spentSinceRefill = 0;
        return spent;
    }

    /// <summary>Queues a log entry, which the next <see cref="Step"/> returns for proposal. False if this replica does not lead.</summary>
    public bool Request(ShardLogEntry step)
    {
        if (_driver is not null)
        {
            _requestedSteps.Add(step);
        }

        return _driver is not null;
    }

    /// <summary>Makes the next step run the driver. Called when records have been loaded from disk.</summary>
    public void Wake() => _mustRunDriver = _driver is not null;

    /// <summary>Receives a message about a move.</summary>
    public void Receive(MoveMessage message) => _driver?.Receive(message);

    /// <summary>Ends the moves to a Raft group that is permanently retired.</summary>
    public void TargetIsGone(GroupId target)
    {
        _driver?.TargetIsGone(target);
        _mustRunDriver = _driver is not null;
    }

    /// <summary>The status of each move from this shard; empty if this replica does not lead.</summary>
    public IReadOnlyList<MoveStatus> Progress(StateMachine machine, Instant now) => _driver?.Progress(machine, now) ?? [];

    /// <summary>
    /// Continues the moves if this replica leads in <paramref name="term"/>. Returns the log entries to propose.
    /// </summary>
    /// <remarks>The driver is kept for the whole term, even while the log takes no entries. It numbers the attempts of each move, and
    /// a second driver in the same term would repeat those numbers.</remarks>
    /// <param name="machine">The applied state.</param>
    /// <param name="term">The term in which this replica leads; null if it does not.</param>
    /// <param name="isOpen">Whether the log takes proposals.</param>
    /// <param name="heldByAll">The last entry that all in-sync members have stored; null in modes where a majority is enough.</param>
    /// <param name="now">The monotonic clock.</param>
    /// <param name="messages">Receives the messages to send.</param>
    public IReadOnlyList<ShardLogEntry> Step(
        StateMachine machine, Term? term, bool isOpen, LogIndex? heldByAll, Instant now,
        List<(ShardId Shard, GroupId Group, MoveMessage Message)> messages)
    {
        _output.Clear();
        _acceptsProposals = isOpen;
        if (term is null)
        {
            _driver = null;
            _requestedSteps.Clear();
            machine.Store.Moving.Clear();
            return [];
        }

        if (_driver is null || _term != term)
        {
            _driver = new MoveDriver(options, shard, group, term.Value) { DesiredSlots = _desiredSlots };
            _term = term.Value;
            _mustRunDriver = true;
        }

        if (!isOpen)
        {
            return [];
        }

        _output.Steps.AddRange(_requestedSteps);
        _requestedSteps.Clear();
        var hasNewEntries = machine.Ownership.HasMoves && machine.LastApplied != _appliedAtLastRun;
        _driver.HeldByAll = heldByAll;
        _driver.HasMemory = HasMemory;
        _driver.StampMs = StampMs;
        _driver.SlotsAtRisk = SlotsAtRisk;

        // A source learns that this shard has accepted its slots only once all in-sync members have stored that entry.
        var isAcceptReplicated = _driver.Awaited is { } awaited && (heldByAll is null || heldByAll >= awaited);
        var hasNewInput = hasNewEntries || isAcceptReplicated || _driver.HasNews;
        if (_mustRunDriver || hasNewInput || _driver.NextDeadline <= now)
        {
            // The driver does nothing until an entry of the leader's own term is applied. Until then it must be run again.
            _mustRunDriver = machine.LastTerm != term;
            _appliedAtLastRun = machine.LastApplied;
            _driver.Step(machine, now, Allowance, _output);
            var spent = Math.Min(_output.Spent, Allowance + MaxDebtBytes);
            Allowance -= spent;
            _spentSinceRefill += spent;
            messages.AddRange(_output.Messages);
        }

        return _output.Steps;
    }
}
