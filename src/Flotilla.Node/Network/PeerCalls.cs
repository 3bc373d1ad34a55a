using Flotilla.Calls;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Network;

/// <summary>The end of a call to a process: answered, not sent, or unknown.</summary>
/// <param name="Peer">The process that was called.</param>
/// <param name="Outcome">Whether the request was answered, or may have been executed without an answer.</param>
/// <param name="Reply">The reply; null unless the request was answered.</param>
internal sealed record CallResult<TReply>(NodeId Peer, ForwardOutcome Outcome, TReply? Reply = null)
    where TReply : class
{
    /// <summary>The peer's release, if the request was not sent because that release does not know it.</summary>
    public Release? TooOld { get; init; }
}

/// <summary>
/// Calls one node or all nodes, and answers their calls. Each call is one attempt. A call to this process goes straight to its handler,
/// so callers need no special case for it. Requests for records and watches do not pass through here, because they have their own
/// routing and retries. Thread-safe.
/// </summary>
/// <param name="self">This process.</param>
/// <param name="transport">The streams to the other processes.</param>
/// <param name="handle">Executes a request in this process.</param>
internal sealed class PeerCalls(NodeId self, PeerTransport transport, Func<CallRequest, Task<CallReply>> handle)
{
    /// <summary>The shard to name in a request that is for the process as a whole, because every call must name a shard.</summary>
    public static readonly ShardId AnyShard = new(1);

    /// <summary>Sends a request to one process, and waits for its reply.</summary>
    /// <param name="peer">The receiver.</param>
    /// <param name="shard">The shard that the request is for.</param>
    /// <param name="request">The request.</param>
    /// <param name="timeout">The time in which the receiver must answer.</param>
    /// <param name="leaderOf">If the receiver must lead a shard: the call then ends early once that shard has another leader.</param>
    public async Task<CallResult<TReply>> CallAsync<TReply>(
        NodeId peer, ShardId shard, IPeerRequest<TReply> request, TimeSpan timeout, IRoute? leaderOf = null)
        where TReply : class
    {
        var message = request.Encode(shard, (int)timeout.TotalMilliseconds);
        if (peer == self)
        {
            return ResultOf(await handle(message));
        }

        if (transport.LinkOf(peer)?.Session is not { } session)
        {
            return new(peer, ForwardOutcome.NotSent);
        }

        if (session.Remote.Release.Newest < request.Level)
        {
            return new(peer, ForwardOutcome.NotSent) { TooOld = session.Remote.Release };
        }

        var forwarded = await session.ForwardAsync(new AwaitedReply(leaderOf, NodeClock.After(timeout)), message);
        return forwarded.Outcome == ForwardOutcome.Answered ? ResultOf(forwarded.Reply) : new(peer, forwarded.Outcome);

        CallResult<TReply> ResultOf(CallReply encoded) => request.DecodeReply(encoded) is { } reply
            ? new(peer, ForwardOutcome.Answered, reply)
            : new(peer, ForwardOutcome.Unknown);
    }

    /// <summary>Sends a request to all the given nodes at the same time. Returns when each call has ended, in the nodes' order.</summary>
    public Task<CallResult<TReply>[]> CallAllAsync<TReply>(
        IEnumerable<NodeId> nodes, ShardId shard, IPeerRequest<TReply> request, TimeSpan timeout)
        where TReply : class =>
        Task.WhenAll(nodes.Order().Select(node => CallAsync(node, shard, request, timeout)));

    /// <summary>Answers the call of another process on the thread pool, because the handler may wait for a lock or a file.</summary>
    public void Answer(PeerSession caller, CallRequest request) =>
        _ = Machine.Current.Pool.Run(async () => caller.Reply(await handle(request) with { Id = request.Id }));
}
