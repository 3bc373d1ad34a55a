using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Redis.Blocking;
using Flotilla.Topology;

namespace Flotilla.Shards;

/// <content>Blocked Redis clients. They have a limit of their own, and do not count as <see cref="Waiting"/>.</content>
public sealed partial class Replica
{
    private readonly Waiters _waiters;

    private bool ServesWaiters => Raft.Role == Role.Leader && Way == CallWay.Log && MayRead;

    /// <summary>Takes a <see cref="CommandKind.RedisWait"/>. Answered like a write.</summary>
    public void Wait(RequestId id, in Command request, Instant deadline, ClockReading clock)
    {
        var refusal = ServesByRegisters ? CommandResult.Of(ResultCode.UnsupportedInMode)
            : !ServesWaiters ? CommandResult.Of(ResultCode.NotLeader)
            : _machine.SlotRefusal(Slot.Of(request.Key.Span), stale: false) is { } away ? away
            : Raft.Level < FormatLevel.Collections ? CommandResult.Of(ResultCode.NeedsUpgrade)
            : _waiters.Ask(id, in request, Cap(deadline, clock.Now), clock) is { } code ? CommandResult.Of(code)
            : (CommandResult?)null;
        if (refusal is { } result)
        {
            _output.Replies.Add((id, result));
        }
    }

    // The ticket stays out of the log.
    private void ExecuteInTurn(RequestId id, in Command withTicket, Instant deadline, ClockReading clock)
    {
        var pop = withTicket with { Delta = 0 };
        if (!_waiters.TryHoldPop(withTicket.Delta, id, in pop, deadline))
        {
            Execute(id, in pop, deadline, clock);
        }
    }

    private void AdvanceWaiters(ClockReading clock)
    {
        _waiters.Newcomers.Request(Raft, clock.Now);
        foreach (var (id, pop, deadline) in _waiters.ReleasePops())
        {
            Execute(id, in pop, deadline, clock);
        }
    }
}
