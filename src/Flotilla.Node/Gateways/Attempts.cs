using System.Runtime.CompilerServices;
using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways;

/// <summary>One attempt at a <see cref="ReplicaRequest"/>, at the local replica or at another node. It does not retry.</summary>
internal static class Attempts
{
    /// <summary>How often a request may be forwarded from node to node.</summary>
    public const int HopLimit = 3;

    private const int MaxTimeoutMs = 600_000;

    /// <summary>Asks the local replica. If <paramref name="more"/> requests follow, the caller wakes the replica's loop later.</summary>
    public static ValueTask<Outcome> LocalAsync(HostedReplica local, in ReplicaRequest request, NodeId leader, bool more = false)
    {
        var call = new LocalAttempt(in request, leader);
        var posted = local.Loop.TrySubmit(local, call, more);
        return posted == Posted.Taken ? call.Outcome : new(NotTaken(posted, leader));
    }

    /// <summary>Gives the local replica a batch, without waking its loop. Completes when the batch has its outcomes.</summary>
    public static ValueTask<bool> LocalAsync(HostedReplica local, ShardBatch batch)
    {
        var call = new BatchAttempt(batch);
        var posted = local.Loop.TrySubmit(local, call, more: true);
        if (posted != Posted.Taken)
        {
            call.Fail(NotTaken(posted, batch.Target.Leader));
        }

        return call.Ended;
    }

    /// <summary>Sends the writes of a batch one behind the other, without waking their target. Completes when all have outcomes.</summary>
    public static async ValueTask<bool> EachAsync(IReplicas replicas, ShardBatch batch)
    {
        var attempts = new ValueTask<Outcome>[batch.Commands.Length];
        for (var i = 0; i < attempts.Length; i++)
        {
#pragma warning disable CA2012 // Each is awaited once.
            attempts[i] = replicas.RequestAsync(in batch.Target, batch.RequestOf(i), more: true);
#pragma warning restore CA2012
        }

        // Answers usually arrive in order. Awaiting the last one first therefore suspends this method only once.
        for (var i = attempts.Length - 1; i >= 0; i--)
        {
            var outcome = await attempts[i];
            batch.Outcomes[i] = outcome;
        }

        return true;
    }

    /// <summary>
    /// Asks another node. Unless <paramref name="anyReplica"/> may answer, the wait ends when that node loses its leadership. If
    /// <paramref name="more"/> requests follow, the caller flushes the session later.
    /// </summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public static async ValueTask<Outcome> RemoteAsync(
        PeerSession session, ShardRoute route, ReplicaRequest replicaRequest, int hops, bool anyReplica, bool more = false)
    {
        // During an upgrade, a node with an older release may not know the command's format.
        if (session.Remote.Release.Newest < Release.Own.Newest && replicaRequest.Command.Level > session.Remote.Release.Newest)
        {
            return Outcome.Of(ResultCode.NeedsUpgrade, null, route.Leader.Leader);
        }

        var timeoutMs = (int)Math.Clamp(replicaRequest.Deadline.MsSince(NodeClock.Now), 1, MaxTimeoutMs);
        var request = MessageFor(in replicaRequest, route, hops, timeoutMs);
        var awaited = new AwaitedReply(anyReplica ? null : route, replicaRequest.Deadline);
        var (outcome, reply) = await session.ForwardAsync(awaited, request, more);
        var leader = route.Leader.Leader;
        return outcome switch
        {
            // TryHold reserves memory for the value that a read has fetched. Without that memory, the value is dropped.
            ForwardOutcome.Answered when !replicaRequest.IsWrite && replicaRequest.TryHold?.Invoke(reply.Result.Value.Length) == false =>
                Outcome.Of(ResultCode.Overloaded, LocalAttempt.TooManyValues, leader),
            ForwardOutcome.Answered => new Outcome(reply.Result, reply.Page, reply.Leader.IsNone ? leader : reply.Leader, reply.Detail)
            {
                Mode = reply.Mode,
                IsRemote = true,
            },
            ForwardOutcome.NotSent => NotSentTo(session.Remote.Node, leader),
            _ => Outcome.Of(
                ResultCode.Indeterminate,
                $"the call was sent to node {session.Remote.Node}, which did not answer: "
                    + "its connection broke, it lost leadership, or the call timed out",
                leader),
        };
    }

    /// <summary>The result of an attempt that never left this process.</summary>
    public static Outcome NotSentTo(NodeId node, NodeId leader) =>
        Outcome.Of(ResultCode.NotLeader, $"there was no connection to node {node} to forward the call", leader);

    // The session assigns the id of the call when it sends the message, so the id is 0 here.
    private static CallRequest MessageFor(in ReplicaRequest request, ShardRoute route, int hops, int timeoutMs)
    {
        if (request.Page is { } page)
        {
            return CallRequest.ScanPage(0, route.Shard, hops, timeoutMs, page, request.Stale);
        }

        // Every command other than a get travels as a write.
        var command = request.Command;
        return command.Kind == CommandKind.Get
            ? CallRequest.Get(0, route.Shard, hops, timeoutMs, command.Key, request.Stale) with { IsNoTouch = command.IsNoTouch }
            : CallRequest.Write(0, route.Shard, hops, timeoutMs, command);
    }

    private static Outcome NotTaken(Posted posted, NodeId leader) => posted == Posted.Full
        ? Outcome.OfFullQueue("too many calls wait at this node; nothing was written, try again a little later", leader)
        : Outcome.Of(ResultCode.NotLeader, "this node is stopping", leader);
}
