using Flotilla.Raft;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// Holds the <see cref="MoveDriver"/> of a replica while it leads, with a new one for each term, and steps it only
/// when something may have changed. A replica that does not lead drops messages about moves, since they are repeated.
/// </summary>
internal sealed class MoveHost(MoveOptions options, ShardId shard, GroupId group)
{
    private readonly MoveOutput _output = new();
    private readonly List<ShardLogEntry> _requested = [];
    private MoveDriver? _driver;
    private Term _term;
    private SlotSet _desiredSlots = SlotSet.All;
    private LogIndex _seen;
    private long _spent;
    private bool _isWoken;
    private bool _isOpen;

    /// <summary>
    /// How far the allowance may fall below zero. Urgent data is subtracted too, but must not delay everything else for long.
    /// </summary>
    private const long MostDebt = 256 << 10;

    /// <summary>The throttle's budget: bytes that may be sent. Sent chunks, chunks from other nodes and purges are subtracted.</summary>
    public long Allowance { get; private set; }

    /// <summary>When <see cref="Step"/> has work, if nothing is received or applied before.</summary>
    public Instant NextDeadline => _driver is null || !_isOpen ? Instant.Never : _requested.Count > 0 ? default : _driver.NextDeadline;

    /// <summary>See <see cref="MoveDriver.DesiredSlots"/>.</summary>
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

    /// <summary>See <see cref="MoveDriver.HasMemory"/>.</summary>
    public bool HasMemory { get; set; } = true;

    /// <summary>See <see cref="MoveDriver.StampMs"/>.</summary>
    public long StampMs { get; set; }

    /// <summary>See <see cref="MoveDriver.HoldsWrites"/>.</summary>
    public bool HoldsWrites => _driver is { HoldsWrites: true };

    /// <summary>See <see cref="MoveDriver.StagesForOtherNodes"/>.</summary>
    public bool StagesForOtherNodes => _driver is { StagesForOtherNodes: true };

    /// <summary>
    /// Allows more bytes. Unused allowance is kept up to <paramref name="most"/>, or up to <paramref name="bytes"/> if that is more.
    /// </summary>
    /// <returns>The bytes that were spent since the last call.</returns>
    public long Allow(long bytes, long most)
    {
        _isWoken |= Allowance <= 0 && _driver is not null;
        Allowance = Math.Min(Allowance + bytes, Math.Max(bytes, most));
        var spent = _spent;
        _spent = 0;
        return spent;
    }

    /// <summary>Proposes a step at the next <see cref="Step"/>. False if this replica does not lead.</summary>
    public bool Request(ShardLogEntry step)
    {
        if (_driver is not null)
        {
            _requested.Add(step);
        }

        return _driver is not null;
    }

    /// <summary>Makes the next step run the driver. Called when records have been loaded from disk.</summary>
    public void Wake() => _isWoken = _driver is not null;

    /// <summary>Receives a message about a move.</summary>
    public void Receive(MoveMessage message) => _driver?.Receive(message);

    /// <summary>See <see cref="MoveDriver.TargetIsGone"/>.</summary>
    public void TargetIsGone(GroupId target)
    {
        _driver?.TargetIsGone(target);
        _isWoken = _driver is not null;
    }

    /// <summary>See <see cref="MoveDriver.Progress"/>; empty if this replica does not lead.</summary>
    public IReadOnlyList<MoveStatus> Progress(StateMachine machine, Instant now) => _driver?.Progress(machine, now) ?? [];

    /// <summary>
    /// Continues the moves if this replica leads in <paramref name="term"/>. Returns steps to propose.
    /// </summary>
    /// <remarks>The driver remains for the whole term, even if the log takes no entries for a while, because it numbers
    /// its attempts.</remarks>
    /// <param name="machine">The applied state.</param>
    /// <param name="term">The term in which this replica leads; null if it does not.</param>
    /// <param name="isOpen">Whether the log takes proposals.</param>
    /// <param name="heldByAll">See <see cref="MoveDriver.HeldByAll"/>.</param>
    /// <param name="now">The monotonic clock.</param>
    /// <param name="messages">Receives the messages to send.</param>
    public IReadOnlyList<ShardLogEntry> Step(
        StateMachine machine, Term? term, bool isOpen, LogIndex? heldByAll, Instant now,
        List<(ShardId Shard, GroupId Group, MoveMessage Message)> messages)
    {
        _output.Clear();
        _isOpen = isOpen;
        if (term is null)
        {
            _driver = null;
            _requested.Clear();
            machine.Store.Moving.Clear();
            return [];
        }

        if (_driver is null || _term != term)
        {
            _driver = new MoveDriver(options, shard, group, term.Value) { DesiredSlots = _desiredSlots };
            _term = term.Value;
            _isWoken = true;
        }

        if (!isOpen)
        {
            return [];
        }

        _output.Steps.AddRange(_requested);
        _requested.Clear();
        var hasWork = machine.Ownership.HasMoves && machine.LastApplied != _seen;
        _driver.HeldByAll = heldByAll;
        _driver.HasMemory = HasMemory;
        _driver.StampMs = StampMs;
        var isHeld = _driver.Awaited is { } awaited && (heldByAll is null || heldByAll >= awaited);
        if (_isWoken || hasWork || isHeld || _driver.HasNews || _driver.NextDeadline <= now)
        {
            _isWoken = machine.LastTerm != term; // Stays awake until an entry of the leader's own term is applied.
            _seen = machine.LastApplied;
            _driver.Step(machine, now, Allowance, _output);
            var spent = Math.Min(_output.Spent, Allowance + MostDebt);
            Allowance -= spent;
            _spent += spent;
            messages.AddRange(_output.Messages);
        }

        return _output.Steps;
    }
}
