using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards.Requests;

namespace Flotilla.Node.Gateways;

/// <summary>Sends requests to replicas. Each call is one attempt, without retries.</summary>
internal interface IReplicas
{
    /// <summary>Makes one attempt at a reachable target.</summary>
    /// <param name="target">The target.</param>
    /// <param name="request">The request.</param>
    /// <param name="more">More requests for the same target follow at once. Only <see cref="Flush"/> then wakes it.</param>
    ValueTask<Outcome> RequestAsync(in Target target, in ReplicaRequest request, bool more = false);

    /// <summary>Makes the attempt of a batch, and fills in its outcomes. <see cref="Flush"/> must follow. Always returns true.</summary>
    ValueTask<bool> RequestAsync(ShardBatch batch);

    /// <summary>Wakes a target after the last of several attempts. Does nothing if no attempt waits for that.</summary>
    void Flush(in Target target);
}

/// <summary>
/// Sends a request to its target: to the event loop of a local replica, or over the stream to another node. A target is open if its shard
/// runs in mode quorum or async, where any voter executes requests and no leader is needed.
/// </summary>
internal sealed class ReachableReplicas(PeerTransport transport) : IReplicas
{
    // A voter that is slow but not silent gets this multiple of the timeout.
    private const double SlowFactor = 10;

    private readonly ConcurrentDictionary<(NodeId, GroupId), LongWrites> _longWrites = [];

    /// <inheritdoc/>
    public ValueTask<Outcome> RequestAsync(in Target target, in ReplicaRequest request, bool more = false) =>
        !more && LongWrites.Concerns(in request) ? RequestInTurnAsync(target, request) : RequestNowAsync(in target, in request, more);

    /// <inheritdoc/>
    public ValueTask<bool> RequestAsync(ShardBatch batch) =>
        batch.Target is { Location: Location.Here, Route: ShardRoute { Hosted: { } local } }
            ? Attempts.LocalAsync(local, batch)
            : Attempts.EachAsync(this, batch);

    /// <summary>
    /// Sends a single long write when its turn comes. Writes of a batch skip this queue: they must keep their order, and the batch's limits
    /// keep them few.
    /// </summary>
    private async ValueTask<Outcome> RequestInTurnAsync(Target target, ReplicaRequest request)
    {
        var bytes = request.Command.Value.Length;
        var route = (ShardRoute)target.Route!;

        // One queue for each shard, so that a shard without a majority delays no other.
        var turns = _longWrites.GetOrAdd((target.Node, route.Group), static _ => new LongWrites());
        if (!await turns.TakeAsync(bytes, request.Deadline))
        {
            const string tooMany = "too many long values wait for this shard; nothing was written, try again a little later";
            return Outcome.OfFullQueue(tooMany, target.Leader);
        }

        try
        {
            // The leader may have changed while the write waited for its turn.
            var leader = route.Leader.Leader;
            return target.IsOpen || leader == target.Leader
                ? await RequestNowAsync(in target, in request, more: false)
                : Outcome.Of(ResultCode.NotLeader, "another node leads the shard by now", leader);
        }
        finally
        {
            turns.Return(bytes);
        }
    }

    private ValueTask<Outcome> RequestNowAsync(in Target target, in ReplicaRequest request, bool more)
    {
        var route = (ShardRoute)target.Route!;
        if (target.Location == Location.Here)
        {
            return route.Hosted is { } local
                ? Attempts.LocalAsync(local, request, target.Leader, more)
                : new(Outcome.Of(ResultCode.NotLeader, "the replica on this node was removed", target.Leader));
        }

        if (transport.StreamOf(target.Node, route.Shard) is not { } stream)
        {
            return new(Attempts.NotSentTo(target.Node, target.Leader));
        }

        if (target.IsOpen)
        {
            return RequestFromVoterAsync(stream, route, request, target.TimeoutMs!.Value, more);
        }

        return target.TimeoutMs is { } ms
            ? RequestFromTailAsync(stream, route, request, ms, more)
            : Attempts.RemoteAsync(stream, route, request, hops: 0, target.AnyReplica, more);
    }

    /// <inheritdoc/>
    public void Flush(in Target target)
    {
        if (target.Location == Location.Here)
        {
            ((ShardRoute)target.Route!).Hosted?.Loop.Wake();
        }
        else
        {
            transport.StreamOf(target.Node, target.Route!.Shard)?.FlushIfDirty();
        }
    }

    /// <summary>Makes a short attempt at the tail of a chain. A tail that is too slow or busy leaves the read to the leader.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private static async ValueTask<Outcome> RequestFromTailAsync(
        PeerSession stream, ShardRoute route, ReplicaRequest request, double timeoutMs, bool more)
    {
        var limited = request with { Deadline = Instant.Min(request.Deadline, NodeClock.Now.PlusMs(timeoutMs)) };
        var outcome = await Attempts.RemoteAsync(stream, route, limited, hops: 0, anyReplica: true, more);
        return outcome.Code == ResultCode.Overloaded ? Outcome.Of(ResultCode.NotLeader, outcome.Detail, outcome.Leader) : outcome;
    }

    /// <summary>
    /// Makes an attempt at a voter in mode quorum or async. It ends as indeterminate when the voter has been silent for the timeout,
    /// or slow for a multiple of it. The caller then tries another voter.
    /// </summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private static async ValueTask<Outcome> RequestFromVoterAsync(
        PeerSession stream, ShardRoute route, ReplicaRequest request, double timeoutMs, bool more)
    {
        var began = NodeClock.Now;
        var answer = Attempts.RemoteAsync(stream, route, request, hops: 0, anyReplica: true, more);
        if (answer.IsCompleted)
        {
            return await answer;
        }

        var task = answer.AsTask();
        var waitMs = timeoutMs;
        while (true)
        {
            var timeout = TimeSpan.FromMilliseconds(Math.Ceiling(waitMs));
            await ((Task)task).Within(timeout).Quietly();
            if (task.IsCompleted)
            {
                return await task;
            }

            var now = NodeClock.Now;
            var silentMs = Math.Min(now.MsSince(stream.LastHeard), now.MsSince(began));
            var isSilent = silentMs >= timeoutMs;
            if (isSilent || now.MsSince(began) >= timeoutMs * SlowFactor)
            {
                if (isSilent)
                {
                    stream.Activity.Suspect();
                }

                var node = stream.Remote.Node;
                return Outcome.Of(ResultCode.Indeterminate, $"node {node} did not answer in {(long)now.MsSince(began)} ms", node);
            }

            // The voter was heard from meanwhile. Wait until its silence could reach the timeout.
            waitMs = Math.Max(timeoutMs - silentMs, 1);
        }
    }
}
