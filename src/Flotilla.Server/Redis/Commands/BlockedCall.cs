using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Pipeline;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;

namespace Flotilla.Server.Redis.Commands;

/// <summary>Why a blocked client stops waiting.</summary>
internal enum Unblocking
{
    /// <summary>The leader has given the client its turn to pop.</summary>
    Turn,

    /// <summary>The command's timeout has passed, or <c>CLIENT UNBLOCK</c> has ended the wait as if it had.</summary>
    Timeout,

    /// <summary><c>CLIENT UNBLOCK</c> has ended the wait with an error, or the wait has failed.</summary>
    Error,

    /// <summary>The client has disconnected, or its connection is being closed.</summary>
    HangUp,
}

/// <summary>
/// Runs one blocking Redis command, such as <c>BLPOP</c> or <c>XREAD BLOCK</c>, on the node that the client is connected to.
/// <para>The shard's leader keeps a queue of the waiting clients (<c>Shards/Admission/Blocking/Waiters.cs</c>). This class enters that
/// queue, and then long-polls the leader until the leader gives the client a turn, which means that an element is available. It then sends
/// the command as an ordinary request that does not block, called the pop. If the pop finds nothing, because another client was faster, the
/// wait begins again.</para>
/// </summary>
/// <remarks>
/// Invariants:
/// <list type="number">
/// <item>A wait ends for exactly one reason. If that is a turn, neither a timeout nor <c>CLIENT UNBLOCK</c> can drop the pop's
/// reply.</item>
/// <item>No pop starts for a client that is known to have disconnected. The gateway checks the permissions for each request.</item>
/// <item>A pop is repeated only if the previous one has certainly removed nothing.</item>
/// <item>A timeout replies with null only after the shard has reported that it has no element.</item>
/// </list>
/// </remarks>
internal sealed class BlockedCall(RedisClient client, ReadOnlyMemory<byte>[] arguments, long timeoutMs)
{
    /// <summary>
    /// The timeout of one request. A pop gets the same long timeout, because an element is lost if the pop's outcome stays unknown.
    /// </summary>
    private const int RequestMs = 20_000;

    private const int PauseMs = 100; // The pause before a retry after a transient error.

    private readonly long _ticket = client.Server.NewTicket(); // Identifies this waiter in the leader's queue.
    private readonly long _began = Machine.Current.GetTimestamp();

    // Completes with the reason why the current wait has ended. It is replaced for the next wait if a pop returns no element.
    private volatile TaskCompletionSource<Unblocking> _end = new(TaskCreationOptions.RunContinuationsAsynchronously);

    // The blocking command. The leader may send back a copy in which it has replaced the $ of an XREAD with an ID.
    private Command _batch = RedisBatch.Of([arguments], [], client.State.HeadOf(BatchForm.SubBatch));
    private Task<Answer>? _longPoll; // The most recent long poll; null if the current wait has sent none.
    private long _queuePosition; // The client's position in the leader's queue.
    private bool _hasFoundNothing; // The shard has reported that it has no element, so a timeout may reply with null.
    private bool _isServed; // A pop has returned an element.

    // The time until the command's timeout. As in Redis, a timeout of 0 means that the command waits forever.
    private double LeftMs => timeoutMs == 0 ? double.MaxValue : timeoutMs - Machine.Current.GetElapsedTime(_began).TotalMilliseconds;

    /// <summary>Ends the wait. False if it has already ended. Any thread may call this.</summary>
    public bool TryEnd(Unblocking reason) => _end.TrySetResult(reason);

    /// <summary>Waits for an element or for the end of the wait, and writes the reply.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    public async Task RunAsync()
    {
        try
        {
            // Each round handles one answer of the leader. The loop ends once WaitAsync or TryFinishAsync has written the reply.
            while (await WaitAsync() is { } answer)
            {
                if (await TryFinishAsync(answer))
                {
                    return;
                }

                client.Blocking.IsBlocked = _hasFoundNothing;
            }
        }
        finally
        {
            client.Blocking.IsBlocked = false;
            _ = TryEnd(Unblocking.Error); // After an exception, the call must not count as waiting.

            // A client that got no element is still in the leader's queue, so tell the leader in the background.
            if (!_isServed)
            {
                _ = LeaveAsync(client.Served.Gateway);
            }
        }
    }

    private static WaitStep? StepOf(in Answer answer) =>
        answer.Result.Code == ResultCode.Ok ? WaitMessage.Decode(answer.Result.Value).Step : null;

    private static bool LacksLeader(in Answer answer) =>
        answer.Result.Code is ResultCode.NoQuorum or ResultCode.NotLeader or ResultCode.SlotMoving or ResultCode.ReplicaUnavailable;

    // Returns the leader's next answer. Returns null if a timeout, CLIENT UNBLOCK or a disconnect has ended the wait first; the client's
    // reply, if there is one, has then been written.
    private async ValueTask<Answer?> WaitAsync()
    {
        // Until the shard has reported that it has no element, ask to enter the queue. A requestMs of 0 selects the default timeout.
        if (!HasEnded() && !_hasFoundNothing)
        {
            return await client.Tracking.SendFlushesDuringAsync(RequestAsync(WaitStep.Enter, requestMs: 0));
        }

        // Send one long poll, and attend to the connection until the leader answers it or the wait ends.
        _longPoll = null;
        while (!HasEnded())
        {
            _longPoll ??= RequestAsync(WaitStep.Stay, RequestMs).AsTask();
            if (_longPoll.IsCompleted)
            {
                return await _longPoll;
            }

            // A distant timeout needs no timer yet, because the poll returns long before it.
            using var timer = LeftMs > 2 * RequestMs ? null
                : Machine.Current.After(TimeSpan.FromMilliseconds(Math.Max(1, Math.Ceiling(LeftMs))), () => TryEnd(Unblocking.Timeout));
            await ListenAsync(_longPoll);
        }

        switch (await _end.Task)
        {
            case Unblocking.Timeout:
                client.Reply.WriteNullArray();
                break;
            case Unblocking.Error:
                client.Reply.WriteError("UNBLOCKED client unblocked via CLIENT UNBLOCK");
                break;
            default:
                client.IsLeaving = true;
                break;
        }

        return null;
    }

    // Waits until the request or the wait ends, the client sends something or disconnects, or a pub/sub message arrives for the client.
    private async Task ListenAsync(Task request)
    {
        var subscriptions = client.Subscriptions;
        var getsMessages = client.MayGetMessages;
        await client.Stream.ReceiveAheadAsync(getsMessages ? [request, _end.Task, subscriptions.Arrival] : [request, _end.Task]);
        if (getsMessages)
        {
            await client.SendMessagesAsync();
        }
    }

    // Whether the wait has ended. This call also ends the wait if the client has disconnected, or if the timeout is due (invariant 4).
    private bool HasEnded()
    {
        if (_end.Task.IsCompleted)
        {
            return true;
        }

        if (client.HasEnded && TryEnd(Unblocking.HangUp))
        {
            return true;
        }

        var isTimeoutDue = _hasFoundNothing && LeftMs <= 0;
        return isTimeoutDue && TryEnd(Unblocking.Timeout);
    }

    private ValueTask<Answer> RequestAsync(WaitStep step, int requestMs) => client.Served.Gateway.ExecuteAsync(
        new WaitMessage(step, _queuePosition, _batch.Value).ToRequest(_batch.Key, _ticket),
        client.State.Options with { TimeoutMs = requestMs, FailsFast = !_hasFoundNothing });

    // Acts on an answer of the leader. Like TryPopAsync and TryFailAsync, it returns true if it has written the client's reply, and false
    // if the client must go on waiting.
    private async ValueTask<bool> TryFinishAsync(Answer answer)
    {
        if (answer.Result.Code == ResultCode.UnsupportedInMode)
        {
            // A replica that says that the shard's replication mode has no blocking commands may be out of date. So try the pop, whose
            // refusal is certain.
            return await TryPopAsync();
        }

        if (answer.Result.Code != ResultCode.Ok)
        {
            var isTransient = LacksLeader(in answer) || (_hasFoundNothing && answer.Result.Code == ResultCode.Overloaded);
            return await TryFailAsync(answer, isTransient);
        }

        // The leader answers Stay while it has no element for this client, and Turn when the client may pop.
        var (step, queuePosition, batch) = WaitMessage.Decode(answer.Result.Value);
        _queuePosition = queuePosition;
        _batch = batch.IsEmpty ? _batch : _batch with { Value = batch };
        _hasFoundNothing |= step == WaitStep.Stay;
        return step == WaitStep.Turn && await TryPopAsync();
    }

    private async ValueTask<bool> TryPopAsync()
    {
        // Claim the turn as the reason why the wait ends. If another reason came first, the next WaitAsync writes its reply.
        if (HasEnded() || !TryEnd(Unblocking.Turn))
        {
            return false;
        }

        client.Blocking.IsBlocked = false;
        client.Tracking.Hold();
        var answer = await client.Tracking.SendFlushesDuringAsync(PopAsync());
        var replies = answer.Result.Code == ResultCode.Ok ? answer.Result.Value : default;
        if (RedisBatch.TryTakeReply(ref replies, out var reply, out _) && !BlockingCommand.IsNothing(reply))
        {
            client.Reply.WriteEncoded(reply.Span);
            _isServed = true;
            if (!_batch.IsRead)
            {
                client.State.OwnWrites?.NoteVersions(Slot.Of(_batch.Key.Span), answer.Result.Version, count: 1);
            }

            return true;
        }

        // No element was returned, so a new wait begins.
        client.Memory.Release();
        await client.Tracking.SettleAsync();
        await client.FlushAsync();
        _end = new(TaskCreationOptions.RunContinuationsAsynchronously);
        var hasPopFailed = reply.IsEmpty;
        if (hasPopFailed)
        {
            return await TryFailAsync(answer, LacksLeader(in answer));
        }

        // The pop has found nothing. An XREAD does not record that: it must enter again, so that the leader replaces its $ with an ID.
        _hasFoundNothing |= !_batch.IsRead;
        return false;
    }

    private async ValueTask<bool> TryFailAsync(Answer answer, bool isTransient)
    {
        if (isTransient && (_hasFoundNothing || LeftMs > 0))
        {
            if (client.GetsMessages)
            {
                await client.SendMessagesAsync(); // The retries may go on for as long as the shard is down.
            }

            await Machine.Current.Delay(PauseMs);
            return false;
        }

        client.Reply.WriteError(RedisErrors.OfRedisBatch(client.State, in answer));
        return true;
    }

    // A pop does not run if its reply would exceed the reserved space. It is then sent again with space for the largest possible reply.
    private async ValueTask<Answer> PopAsync()
    {
        var options = client.State.Options with { TimeoutMs = RequestMs };
        var valueBytes = client.Server.Options.MaxValueBytes;
        var replyBytes = RequestMemory.Small + (client.Memory.TryReserve(valueBytes) ? valueBytes : 0);
        var answer = await client.Served.Gateway.ExecuteAsync(PopWith(replyBytes), options);
        var refusal = PipelineRetryPolicy.RefusalOf(answer.Result);
        if (PipelineRetryPolicy.After(refusal, new RefusedRequest(SentAs.Pop)) != NextStep.SendWithLargestReply)
        {
            return answer;
        }

        return await client.Memory.TryReserveForWriteAsync(RedisBatch.MaxReplyBytes) && !client.HasEnded
            ? await BatchSender.SendWithLargestReplyAsync(client.State, PopWith(RedisBatch.MaxReplyBytes))
            : BatchSender.NoMemory;
    }

    // The pop, with a limit on the bytes of its reply. Delta carries the ticket, which tells the leader whose turn is being used.
    private Command PopWith(int replyBytes)
    {
        var popArguments = RedisBatch.Decode(in _batch).Commands[0].Arguments;
        return RedisBatch.Of([popArguments], [], client.State.HeadOf(BatchForm.SubBatch, replyBytes)) with { Delta = _ticket };
    }

    // Leaves the queue, so that other waiters do not wait for one that is gone. The gateway never throws, so nobody needs to await this.
    private async Task LeaveAsync(IGateway gateway)
    {
        var leave = new WaitMessage(WaitStep.Leave).ToRequest(_batch.Key, _ticket);
        var isPollPending = _longPoll is { IsCompleted: false };
        _ = await gateway.ExecuteAsync(leave, CallOptions.Default);
        if (isPollPending && StepOf(await _longPoll!) is WaitStep.Stay or WaitStep.Turn)
        {
            _ = await gateway.ExecuteAsync(leave, CallOptions.Default); // The poll may have entered the queue of a new leader.
        }
    }
}
