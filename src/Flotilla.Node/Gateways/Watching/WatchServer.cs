using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Watching;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// Serves the change events of a local replica to watches, by long polling. An event's position is its place in the shard's log, so leader
/// and followers have the same events at the same positions. Each request (a pull) ends within its timeout, and the filters that it
/// announces expire. So a watch that ends need not notify the server.
/// </summary>
/// <param name="rescued">Learns which keys are watched.</param>
internal sealed class WatchServer(RescuedValues rescued)
{
    /// <summary>
    /// The most waiting requests. A watch sends one for each shard at a time, so this is enough for thousands of watches.
    /// </summary>
    private const int MaxWaiting = 16_384;

    /// <summary>How many bytes of unwanted events one request may skip before other requests get their turn.</summary>
    private const int MaxScanned = 1 << 20;

    private int _waiting;

    /// <inheritdoc cref="RescuedValues.Want"/>
    public void NoteWatched(IReadOnlyList<ulong> filters) => rescued.Want(filters);

    /// <summary>Answers a request. Never throws.</summary>
    /// <param name="route">The shard.</param>
    /// <param name="local">Its replica here.</param>
    /// <param name="pull">The request.</param>
    /// <param name="waitMs">How long to wait for events.</param>
    /// <param name="cancellation">The answer is no longer needed.</param>
    public async Task<WatchReply> AnswerAsync(
        ShardRoute route,
        HostedReplica local,
        WatchPull pull,
        int waitMs,
        CancellationToken cancellation)
    {
        if (Interlocked.Increment(ref _waiting) > MaxWaiting)
        {
            Interlocked.Decrement(ref _waiting);
            return WatchReply.Of(PullCode.Overloaded);
        }

        try
        {
            var deadline = NodeClock.Now.PlusMs(waitMs);
            var reply = pull.Kind switch
            {
                PullKind.End => await EndAsync(route, local, deadline),
                PullKind.Freeze => await FreezeAsync(local, pull, deadline),
                _ => await EventsAsync(local, pull, deadline, cancellation),
            };
            return local.Feed.IsOverdue ? reply with { IsOverdue = true } : reply;
        }
        finally
        {
            Interlocked.Decrement(ref _waiting);
        }
    }

    private static async ValueTask<WatchReply> EventsAsync(
        HostedReplica local,
        WatchPull pull,
        Instant deadline,
        CancellationToken cancellation)
    {
        var events = new List<ShardEvent>();
        var position = pull.From;
        while (true)
        {
            var (log, applied) = local.Feed.Now;
            var inRegisters = local.Feed.IsInRegisters;
            if (position > log.End(applied))
            {
                return WatchReply.Of(PullCode.Behind);
            }

            if (!log.Read(position, applied, pull.Filter, pull.MaxBytes, MaxScanned, events, out var reached))
            {
                return WatchReply.Of(PullCode.Compacted);
            }

            position = reached;
            if (events.Count > 0 || cancellation.IsCancellationRequested || NodeClock.Now >= deadline)
            {
                return new WatchReply(PullCode.Ok, position, events);
            }

            if (position == log.End(applied))
            {
                // The modes quorum and async bypass the log, so no more events come. Their changes become events when the mode ends.
                if (inRegisters)
                {
                    return WatchReply.Of(PullCode.InRegisters) with { Reached = position };
                }

                await local.Feed.WaitAsync(applied, deadline.MsSince(NodeClock.Now), cancellation);
            }
        }
    }

    /// <summary>
    /// Returns the end of the events. After a linearizable read, this replica has applied every earlier acknowledged write.
    /// </summary>
    private static async ValueTask<WatchReply> EndAsync(ShardRoute route, HostedReplica local, Instant deadline)
    {
        // The read is a multi-key read of a dummy key. Such a read is refused in the modes quorum and async (the register modes), which
        // have no events. So the refusal reveals the mode even if this replica has not applied the change of mode yet.
        var dummyKeyRead = new ScanRequest(default, default, Limit: 1, MaxBytes: 1) { Keys = [new byte[1]] };
        var read = new ReplicaRequest(default, route.Shard, Stale: false, Forward: false, deadline) { Page = dummyKeyRead };
        var outcome = await Attempts.LocalAsync(local, read, route.Leader.Leader);

        var (log, applied) = local.Feed.Now;

        // SlotMoving is as good as Ok here: a replica refuses a moving slot only after it has confirmed the linearizable read.
        return outcome.Code switch
        {
            ResultCode.UnsupportedInMode => WatchReply.Of(PullCode.InRegisters),
            ResultCode.Ok or ResultCode.SlotMoving when local.Feed.IsInRegisters => WatchReply.Of(PullCode.InRegisters),
            ResultCode.Ok or ResultCode.SlotMoving => new WatchReply(PullCode.Ok, log.End(applied), []),
            ResultCode.Overloaded => WatchReply.Of(PullCode.Overloaded),
            _ => WatchReply.Of(PullCode.NotServed),
        };
    }

    /// <summary>
    /// Tells a watch whether it has passed the freeze of a slot move, which is the log entry at which this shard stopped writing the moved
    /// slots. Only then may the watch go on with the events of the slots' new owner.
    /// </summary>
    private static async ValueTask<WatchReply> FreezeAsync(HostedReplica local, WatchPull pull, Instant deadline)
    {
        // First ask whether this replica has applied the freeze. A move is named by the log index at which it began. If the replica has
        // applied that index and no longer knows the move, the move has finished, and its slots were frozen before that.
        var hasFrozen = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
        var question = LoopInput.ForAct(
            local, (replica, _) => hasFrozen.TrySetResult(replica.Ownership.HasFrozen(pull.Move) ?? pull.Move <= replica.LastApplied));
        if (!local.Loop.Inbox.Post(question))
        {
            return WatchReply.Of(PullCode.NotServed);
        }

        try
        {
            if (!await hasFrozen.Task.Within(TimeSpan.FromMilliseconds(Math.Max(1, deadline.MsSince(NodeClock.Now)))))
            {
                return WatchReply.Of(PullCode.Behind);
            }
        }
        catch (TimeoutException)
        {
            // The loop is slow, or it has ended meanwhile, which the next request finds out.
            return WatchReply.Of(PullCode.Overloaded);
        }

        return WatchReply.Of(local.Feed.Now.Events.IsFreezeAhead(pull.From, pull.Move) switch
        {
            true => PullCode.NotYet,
            false => PullCode.Ok,
            null => PullCode.Compacted,
        });
    }
}
