using Flotilla.Calls;
using Flotilla.Node.Replicas.Pacing;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>Passes the requests of clients to the replicas of one loop, and delivers the answers. Only the loop's thread uses it.</summary>
internal sealed class LoopRequests(LoopServices services)
{
    /// <summary>The number of requests that have been passed to replicas since the loop's last step, which resets it.</summary>
    public int Begun { get; set; }

    /// <summary>Passes a request to its replica, unless the state of this node's disk or memory refuses it.</summary>
    public void Begin(HostedReplica target, Attempt call, ClockReading clock)
    {
        // In the modes quorum and async, replicated registers serve the requests instead of the Raft log.
        var servesByLog = !target.Replica.Registers.ServesByRegisters;
        if (!servesByLog && TryRefuseInRegisters(target, call))
        {
            return;
        }

        if (call.Kind == CallKind.Command)
        {
            BeginWrites(target, call, servesByLog, clock);
        }
        else if (servesByLog && !call.Request.Stale && DiskRules.LeavesReadToLeader(target, services, clock.Now))
        {
            call.Fail(ResultCode.NotLeader);
        }
        else
        {
            BeginRead(target, call, clock);
        }
    }

    /// <summary>Answers read-only Redis commands without a flush, if the replica needs no round and nothing makes them wait.</summary>
    public bool TryReadAtOnce(HostedReplica target, Attempt call)
    {
        var isOnlyVoter = target.Replica.Raft.LeadsAsOnlyVoter;
        if (!isOnlyVoter && !target.Replica.Options.Raft.ReadsByLease)
        {
            return false;
        }

        var clock = NodeClock.Read();
        if (!target.Replica.Admission.TryReadAtOnce(call.Commands!, call.Deadline, clock, out var result))
        {
            return false;
        }

        Begun++;
        target.Calls.CountRead();
        target.Cache.NoteLookups(target.Replica);
        if (!isOnlyVoter)
        {
            NodeMetrics.LeaseReads.Add(1);
        }

        services.Throttle.Note(default(Latencies).With(clock.Now, NodeClock.Now));
        call.Complete(default(Outcome) with { Result = result });
        return true;
    }

    /// <summary>Completes the requests that a replica has answered in its last flush, and explains refusals.</summary>
    public void Answer(HostedReplica hosted)
    {
        var output = hosted.Output;
        if (output.Replies.Count + output.Pages.Count == 0)
        {
            return;
        }

        var now = NodeClock.Now;
        var latencies = default(Latencies);
        var template = default(Outcome) with { Mode = hosted.AnswersIn, IsEvictable = !hosted.Replica.Cache!.Records.IsWhole };
        var stall = services.Host.StalledBecause;
        var isPublishing = hosted.Replica.Options.Channels?.IsPublishing(hosted.Genesis.Group) == true;
        foreach (var (id, result) in output.Replies)
        {
            var answer = template with { Result = result, Detail = result.Reason is { } reason ? Explanations.Of(hosted, reason) : null };
            if (result.Reason is Reason.NoSpaceHere && DiskRules.IsHandingOver(hosted, services))
            {
                // Another node is about to lead, and has space. NoQuorum makes the gateway retry there.
                answer = answer with { Result = CommandResult.Of(ResultCode.NoQuorum) };
            }

            if (isPublishing && result.Code == ResultCode.Ok && MustFollowMessages(hosted, id, in result))
            {
                AnswerWhenPublished(hosted, id, answer);
                continue;
            }

            var beganAt = hosted.Calls.Complete(id, stall is null ? answer : DiskRules.DuringStall(in answer, stall));
            latencies = latencies.With(beganAt, now);
        }

        foreach (var (id, page) in output.Pages)
        {
            var detail = page.Reason is { } reason ? stall ?? Explanations.Of(hosted, reason) : null;
            var beganAt = hosted.Calls.Complete(id, template with { Page = page, Detail = detail });
            latencies = latencies.With(beganAt, now);
        }

        services.Throttle.Note(latencies);
    }

    /// <summary>Fails requests that never reached a replica. Nothing was written.</summary>
    public static void FailUnstarted(ReadOnlySpan<LoopInput> inputs)
    {
        foreach (ref readonly var input in inputs)
        {
            if (input.Payload is Attempt call)
            {
                call.Fail(ResultCode.NotLeader);
            }
        }
    }

    // Whether a successful request is answered only after the shard's pub/sub messages, because what follows the answer may publish too.
    private static bool MustFollowMessages(HostedReplica hosted, RequestId id, in CommandResult result)
    {
        if (hosted.Calls.CommandOf(id) is not { } command)
        {
            return false;
        }

        // The transaction will publish at another shard, and must not overtake the messages of earlier writes to its keys here.
        if (command.Kind == CommandKind.Transact && TransactionStep.Of(in command).PublishesAtAnchor)
        {
            return true;
        }

        // The answer tells another shard the outcome of transactions. That unlocks their keys, and the next write to them may publish.
        if (command.Kind == CommandKind.Settle)
        {
            return Settlement.Decode(command.Value) is Settlement.Abort;
        }

        // The request has published. The client's next PUBLISH, or the next write to a key of its transaction, must not overtake that.
        return RedisBatch.IsScriptOrTransaction(in command)
            && hosted.Replica.Options.Channels!.IsPublishing(hosted.Genesis.Group, result.Version);
    }

    private static void AnswerWhenPublished(HostedReplica hosted, RequestId id, Outcome answer) =>
        hosted.Replica.Options.Channels!.WhenPublished(
            hosted.Genesis.Group, () => hosted.Tell((_, _) => hosted.Calls.Complete(id, in answer)));

    private void BeginWrites(HostedReplica target, Attempt call, bool servesByLog, ClockReading clock)
    {
        target.Replica.Capacity.DiskRefusal = DiskRules.LackOfSpace(target, services);
        call.BeganAt = clock.Now;
        for (var position = 0; position < call.Count; position++)
        {
            var command = call.CommandAt(position);
            if (servesByLog && DiskRules.RefusalOfWrite(target, in command, services, clock.Now) is { } refusal)
            {
                call.Complete(position, in refusal);
                continue;
            }

            Begun++;
            target.Replica.Admission.Execute(target.Calls.Add(call, position), in command, call.Deadline, clock);
        }
    }

    private void BeginRead(HostedReplica target, Attempt call, ClockReading clock)
    {
        Begun++;
        var id = target.Calls.Add(call);
        ref readonly var request = ref call.Request;

        // A blocking Redis command waits for other clients, so its time must not count as latency.
        call.BeganAt = request.Command.Kind == CommandKind.RedisWait ? Instant.Never : clock.Now;
        switch (call.Kind)
        {
            case CallKind.Get when call.Commands is { } commands:
                target.Replica.Admission.Read(id, commands, call.Deadline, clock);
                break;
            case CallKind.Get when request.Command.Kind == CommandKind.RedisRead:
                target.Replica.Admission.Read(id, request.Command, call.Deadline, clock);
                break;
            case CallKind.Get when request.Command.Kind == CommandKind.RedisWait:
                target.Replica.Admission.Wait(id, request.Command, call.Deadline, clock);
                break;
            case CallKind.Get:
                target.Replica.Admission.Get(id, request.Command.Key, request.Stale, call.Deadline, clock, request.Command.IsNoTouch);
                break;
            default:
                target.Replica.Admission.Scan(id, request.Page!.Value, request.Stale, call.Deadline, clock);
                break;
        }
    }

    /// <summary>
    /// In the modes quorum and async, any voter can serve a request. This method refuses those that another voter can serve better:
    /// <list type="bullet">
    /// <item>new writes and fresh reads while this node is stalled,</item>
    /// <item>new writes for which this node has no memory or disk space,</item>
    /// <item>in mode async, fresh reads while the disk is full, because new writes are missing here.</item>
    /// </list>
    /// Stale reads are always served.
    /// </summary>
    private bool TryRefuseInRegisters(HostedReplica target, Attempt call)
    {
        // A write with any other identity either does not go to registers, or is a retry of a write that may have begun on this node.
        var isNewWrite =
            call is { Kind: CallKind.Command, Request.Command.WriteIdentity: null or WriteIdentity.ByRegister or WriteIdentity.NameWanted };
        var isFreshRead = call is { Kind: not CallKind.Command, Request.Stale: false };
        var mayGoElsewhere = isNewWrite || isFreshRead;
        if (mayGoElsewhere && services.Host.StalledBecause is { } stall && services.Host.HasWillingVoter(target.Genesis.Shard))
        {
            call.Fail(ResultCode.NoQuorum, stall);
            return true;
        }

        string? refusal = null;
        if (isNewWrite)
        {
            refusal = RefusalOfRegisterWrite(isPut: call.Request.Command.Kind == CommandKind.Put);
        }
        else if (isFreshRead && target.Replica is { HasNoSpace: true, Ownership.Mode: ShardMode.Async })
        {
            refusal = "its disk is full";
        }

        if (refusal is not null)
        {
            call.Fail(ResultCode.NoSpace, refusal);
        }

        return refusal is not null;
    }

    /// <summary>Why this node accepts no new write in mode quorum or async; null if it does.</summary>
    private string? RefusalOfRegisterWrite(bool isPut)
    {
        if (services.Host.NoRegisterWritesBecause is { } refusal)
        {
            return refusal;
        }

        // A disk that is low on space accepts no puts, so that space remains for deletes. Registers check for a full disk themselves.
        return isPut && !services.Host.IsFull ? services.Host.NoWritesBecause : null;
    }
}
