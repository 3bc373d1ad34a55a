using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Blocking;

/// <summary>
/// Serves blocking Redis commands such as <c>BLPOP</c> and <c>XREAD</c> (docs/internals/redis.md). A <em>waiter</em> is a blocked client,
/// which exists only in the memory of the shard's leader.
/// <para>The leader does not hand out elements itself. When an element is there, it gives the first waiter a <em>turn</em>, and the
/// client's node then sends the <em>pop</em>: the command as an ordinary write. A waiter's <em>ticket</em> identifies it, and its
/// <em>place</em> orders it by arrival.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>Only pops take elements.</b> A pop is an exactly-once write of the client's own node. So an element goes to one client,
/// whatever is lost, repeated or stale here. A needless turn costs a pop that finds nothing, and the waiter keeps its place.</item>
/// <item><b>No wake-up is lost.</b> A turn follows from the applied state, not from an event. A waiter is examined when it arrives, and a
/// queue whenever its key changes or one of its turns ends. A leader that can't serve a waiter says so, and the waiter arrives anew.</item>
/// <item><b>Turns go by place.</b> Places rise with the leader's clock, and waiters bring them to the next leader. The elements for a turn
/// are promised until its pop is answered, so no later waiter is woken for them.</item>
/// <item><b>Pops enter the log in the order of their turns</b>, if they share a queue. An early pop is held for that. So many waiters
/// share one commit, and the first still gets the first element.</item>
/// <item><b>Silent waiters are dropped.</b> A waiter without a request or a pop here is dropped after <see cref="SilenceMs"/>. If it had a
/// turn, the other waiters of its process in its queues are dropped too. Any that are still alive ask again and keep their places.</item>
/// <item><b>"No element" is linearizable.</b> A new waiter gets that response only after a read index. At that moment the
/// relative id <c>$</c> of an <c>XREAD</c> is replaced by the stream's last id.</item>
/// </list>
/// </remarks>
internal sealed partial class Waiters(ReplicaOptions options, ReadBarrier barrier, Action<RequestId, CommandResult> reply)
{
    public const int SilenceMs = 500;

    private const int MaxBytes = 32 << 20;
    private const int WaiterBytes = 512;
    private const int KeyBytes = 256;
    private const int PlacesPerMs = 1000;

    private readonly Dictionary<long, Waiter> _byTicket = [];
    private readonly SortedSet<Waiter> _byDeadline = new(Waiter.ByDeadline);
    private readonly List<Waiter> _toExamine = []; // Waiters that have just sent a request, or whose pop has found nothing.
    private readonly WaiterQueues _queues = new();
    private long _lastPlace;
    private long _bytes;
    private Instant _now;
    private (SlotEpochs? Owned, SlotSet? Frozen) _lastSeenSlots;

    /// <summary>New waiters that have found no element, until the applied state is known to be newer than they are.</summary>
    public BarrierQueue<Waiter> Newcomers { get; } = new(barrier);

    /// <summary>When a flush has work, if nothing else happens before.</summary>
    public Instant NextDeadline => HasWorkNow ? _now : _byDeadline.Min?.Deadline ?? Instant.Never;

    private bool HasWorkNow => _queues.IsDue || Newcomers.MustRequest || _mayRelease;

    // The answer that makes the client's node send its request again, to whichever replica leads by then.
    private static CommandResult TryAgain => CommandResult.Of(ResultCode.NotLeader);

    /// <summary>Takes a <see cref="CommandKind.RedisWait"/>. Returns why it is refused; null if it gets another answer.</summary>
    public ResultCode? SendRequest(RequestId id, in Command request, Instant deadline, ClockReading clock)
    {
        _now = clock.Now;
        if (MessageOf(in request) is not { } message)
        {
            return ResultCode.BadRequest;
        }

        var ticket = request.Delta;
        var waiter = _byTicket.GetValueOrDefault(ticket);
        if (message.Step == WaitStep.Leave)
        {
            Dismiss(waiter is null ? [] : [waiter], message.ToResult());
            reply(id, message.ToResult());
        }
        else if (waiter is { Turn: not null })
        {
            reply(id, new WaitMessage(WaitStep.Turn, waiter.Place).ToResult());
        }
        else
        {
            if (waiter is null)
            {
                var refusal = Admit(in request, in message, clock.WallMs, out waiter);
                if (refusal is not null)
                {
                    return refusal;
                }
            }

            Answer(waiter!, TryAgain); // If an earlier request is still pending, the client's node has given up on it.
            waiter!.Request = id;
            waiter.IsNew = message.Step == WaitStep.Enter;
            SetDeadline(waiter, deadline);
            _toExamine.Add(waiter);
        }

        return null;
    }

    /// <summary>Gives turns, and answers requests. Call it at the end of each flush.</summary>
    /// <param name="machine">The applied state.</param>
    /// <param name="leads">This replica leads, and its log serves.</param>
    /// <param name="hasFetched">Records have come from the disk.</param>
    /// <param name="replies">All answers of this flush.</param>
    /// <param name="now">The time.</param>
    public void Serve(StateMachine machine, bool leads, bool hasFetched, List<(RequestId, CommandResult)> replies, Instant now)
    {
        _now = now;
        machine.Store.Listener = _queues;
        EndPops(replies);
        if (!leads && _byTicket.Count > 0)
        {
            Dismiss([.. _byTicket.Values], TryAgain);
        }

        var haveSlotsChanged = DismissWaitersOfMovedSlots(machine);
        if (haveSlotsChanged || hasFetched)
        {
            _queues.Retry();
        }

        Expire();
        if (_queues.IsDue || _toExamine.Count > 0)
        {
            GiveTurns(_queues.Refresh(machine, options.ReadBytesPerFlush));
        }

        if (Newcomers.HasAnswer)
        {
            AnswerNewcomers();
        }
    }

    private void AnswerNewcomers()
    {
        // Waiters that are no longer new have already been answered.
        _ = Newcomers.Take(static waiter => !waiter.IsNew);

        if (Newcomers.HasFailed)
        {
            // Without a read index the applied state may be stale, so these waiters must ask again.
            Dismiss([.. Newcomers.Take(static _ => true)], TryAgain);
            return;
        }

        // A waiter is answered once all its keys have been read.
        foreach (var waiter in Newcomers.Take(static waiter => waiter.Queues.TrueForAll(static queue => queue.IsUpToDate)))
        {
            if (waiter.IsNew && !TryGiveTurn(waiter))
            {
                AnswerWithStep(waiter, WaitStep.Stay, waiter.FixIds());
            }
        }
    }

    private static WaitMessage? MessageOf(in Command request)
    {
        try
        {
            return WaitMessage.Decode(request.Value);
        }
        catch (MalformedPayloadException)
        {
            return null;
        }
    }

    // Creates the waiter for a ticket that is unknown here. Returns why the request is refused; null if the waiter was created.
    private ResultCode? Admit(in Command request, in WaitMessage message, long wallMs, out Waiter? waiter)
    {
        waiter = null;
        var pop = request with { Kind = CommandKind.RedisBatch, Value = message.Batch.ToArray() };
        if (RequestRules.Refusal(in pop, options, out var parsed) is { } refusal)
        {
            return refusal;
        }

        var batch = parsed.Redis!;
        if (batch.Commands is not [var (data, arguments)] || BlockingCommand.Of(data, arguments, wallMs) is not { } command)
        {
            return ResultCode.BadRequest;
        }

        var bytes = WaiterBytes + (2 * pop.Value.Length) + (command.Keys.Count * KeyBytes);
        if (_bytes + bytes > MaxBytes)
        {
            return ResultCode.Overloaded;
        }

        // A waiter that has been admitted before, perhaps by an earlier leader, brings its place along. For any other the message has 0.
        var place = message.Place > 0 ? message.Place : Math.Max(_lastPlace + 1, wallMs * PlacesPerMs);
        waiter = new Waiter(ticket: request.Delta, place, Slot.Of(request.Key.Span), batch, command) { Bytes = bytes };
        _byTicket[waiter.Ticket] = waiter;
        _lastPlace = Math.Max(_lastPlace, place);
        _bytes += bytes;
        _queues.Join(waiter);
        return null;
    }

    // Dismisses the waiters whose slots are no longer served here. False if neither the owned nor the frozen slots have changed.
    private bool DismissWaitersOfMovedSlots(StateMachine machine)
    {
        var ownership = machine.Ownership;
        if (ReferenceEquals(_lastSeenSlots.Owned, ownership.Slots) && ReferenceEquals(_lastSeenSlots.Frozen, ownership.Frozen))
        {
            return false;
        }

        _lastSeenSlots = (ownership.Slots, ownership.Frozen);
        foreach (var waitersOfSlot in _byTicket.Values.ToLookup(static waiter => waiter.Slot))
        {
            if (machine.SlotRefusal(waitersOfSlot.Key, stale: false) is { } slotRefusal)
            {
                Dismiss([.. waitersOfSlot], slotRefusal);
            }
        }

        return true;
    }

    private void Expire()
    {
        while (_byDeadline.Min is { } waiter && waiter.Deadline <= _now)
        {
            // A pending request that has timed out gets the answer to keep waiting. In all other cases the waiter is dropped.
            if (waiter is { Request: not null, IsNew: false })
            {
                AnswerWithStep(waiter, WaitStep.Stay);
            }
            else
            {
                Dismiss(waiter.Turn is null ? [waiter] : WaitersOfSameProcess(waiter), TryAgain);
            }
        }
    }

    private static Waiter[] WaitersOfSameProcess(Waiter waiter) =>
        [.. waiter.Queues.Distinct().SelectMany(static queue => queue.Waiters)
            .Where(other => other.Process == waiter.Process && other.Pop is null)];

    private void AnswerWithStep(Waiter waiter, WaitStep step, byte[]? batch = null)
    {
        Answer(waiter, new WaitMessage(step, waiter.Place, batch).ToResult());
        SetDeadline(waiter, _now.PlusMs(SilenceMs));
    }

    private void Answer(Waiter waiter, in CommandResult result)
    {
        if (waiter.Request is { } id)
        {
            reply(id, result);
        }

        waiter.Request = null;
        waiter.IsNew = false;
    }

    private void SetDeadline(Waiter waiter, Instant deadline)
    {
        _byDeadline.Remove(waiter);
        waiter.Deadline = deadline;
        _byDeadline.Add(waiter);
    }

    // False once the waiter was dismissed. Lists may still contain it then.
    private bool IsRegistered(Waiter waiter) => _byTicket.GetValueOrDefault(waiter.Ticket) == waiter;

    private void Dismiss(ReadOnlySpan<Waiter> waiters, in CommandResult result)
    {
        foreach (var waiter in waiters)
        {
            if (IsRegistered(waiter))
            {
                Answer(waiter, in result);
                EndTurn(waiter);
                _queues.Leave(waiter);
                _byDeadline.Remove(waiter);
                _byTicket.Remove(waiter.Ticket);
                _bytes -= waiter.Bytes;
            }
        }
    }
}
