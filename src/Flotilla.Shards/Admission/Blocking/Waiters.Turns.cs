using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Shards.Admission.Blocking;

/// <content>
/// The <em>turn</em> of a blocked client (a waiter). When an element arrives, the leader promises it to the first waiter, and wakes that
/// waiter. The client's node then sends the <em>pop</em>, an ordinary write that takes the element. The turn ends with the pop's answer.
/// </content>
internal sealed partial class Waiters
{
    private readonly Dictionary<RequestId, Waiter> _popping = []; // The waiters whose pops are being executed, by request.
    private List<Waiter> _turns = []; // The waiters that have a turn, in order, until their pops are released.
    private bool _mayRelease; // A pop has arrived or a turn has ended since the last ReleasePops.

    /// <summary>Holds a waiter's pop until <see cref="ReleasePops"/>. False if the waiter has no turn here, or already has a pop.</summary>
    public bool TryHoldPop(long ticket, RequestId id, in Command pop, Instant deadline)
    {
        if (_byTicket.GetValueOrDefault(ticket) is not { Turn: not null, Pop: null } waiter)
        {
            return false;
        }

        waiter.Pop = (id, pop, deadline);
        _mayRelease = true;
        _byDeadline.Remove(waiter);
        return true;
    }

    /// <summary>The pops to execute now, in order. A pop is held while an earlier turn in one of its queues has not sent its pop.</summary>
    public IReadOnlyList<(RequestId Id, Command Command, Instant Deadline)> ReleasePops()
    {
        if (!_mayRelease)
        {
            return [];
        }

        var turns = _turns;
        var blockedQueues = new HashSet<WaiterQueue>(); // The queues in which an earlier turn is still waiting.
        var pops = new List<(RequestId, Command, Instant)>();
        _turns = [];
        _mayRelease = false;
        foreach (var waiter in turns)
        {
            // A waiter that was dismissed has no turn any more, so its pop need not wait for anyone.
            var wasDismissed = waiter.Turn is null;
            if (waiter.Pop is { } pop && (wasDismissed || !blockedQueues.Overlaps(waiter.Queues)))
            {
                _popping[pop.Id] = waiter;
                pops.Add(pop);
            }
            else if (!wasDismissed)
            {
                _turns.Add(waiter);
                blockedQueues.UnionWith(waiter.Queues);
            }
        }

        return pops;
    }

    private void GiveTurns(List<WaiterQueue> changed)
    {
        // A waiter that is next in two queues takes from only one. The other queue's element is then still free for the waiter behind, so
        // the queues are examined again until nobody gets a turn.
        var hasGivenTurn = true;
        while (hasGivenTurn)
        {
            hasGivenTurn = false;
            foreach (var waiter in changed.SelectMany(static queue => queue.Next()).Order(Waiter.ByPlace))
            {
                hasGivenTurn |= TryGiveTurn(waiter);
            }
        }

        // Then examine the waiters that have just sent a request, or whose pop has found nothing.
        foreach (var waiter in _toExamine.Order(Waiter.ByPlace))
        {
            var hasGotTurn = TryGiveTurn(waiter);
            if (!hasGotTurn && waiter.IsNew)
            {
                Newcomers.Add(waiter);
            }
        }

        _toExamine.Clear();
    }

    private bool TryGiveTurn(Waiter waiter)
    {
        if (waiter.Turn is not null || !IsRegistered(waiter) || waiter.FindTurn() is not { } queues)
        {
            return false;
        }

        AnswerWithStep(waiter, WaitStep.Turn);
        if (waiter.Command.Demand == 0)
        {
            // An XREAD takes no elements, so nothing must be promised to it. It may run at any replica, and needs no place here any more.
            Dismiss([waiter], TryAgain);
        }
        else
        {
            waiter.Turn = queues;
            queues.ForEach(queue => queue.Promised += waiter.Command.Demand);
            _turns.Add(waiter);
        }

        return true;
    }

    // Ends the turns whose pops were answered. A waiter that got an element leaves. Any other keeps its place, and is examined again.
    private void EndPops(List<(RequestId Id, CommandResult Result)> replies)
    {
        for (var i = 0; i < replies.Count && _popping.Count > 0; i++)
        {
            if (!_popping.Remove(replies[i].Id, out var waiter) || !IsRegistered(waiter))
            {
                continue;
            }

            if (HasElement(replies[i].Result))
            {
                Dismiss([waiter], TryAgain);
            }
            else
            {
                EndTurn(waiter);
                waiter.Pop = null;
                SetDeadline(waiter, _now.PlusMs(SilenceMs));
                _toExamine.Add(waiter);
            }
        }
    }

    private static bool HasElement(in CommandResult resultOfPop)
    {
        var replies = resultOfPop.Code == ResultCode.Ok ? resultOfPop.Value : default;
        return RedisBatch.TryTakeReply(ref replies, out var popped, out _) && !BlockingCommand.IsNothing(popped);
    }

    private void EndTurn(Waiter waiter)
    {
        foreach (var queue in waiter.Turn ?? [])
        {
            queue.Promised -= waiter.Command.Demand;
            _queues.MarkOutdated(queue);
            _mayRelease |= _turns.Count > 0;
        }

        waiter.Turn = null;
    }
}
