using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Replicas.Loops;

/// <content>Gives each input to its replica.</content>
internal sealed partial class ShardLoop
{
    private void DispatchAll(ReadOnlySpan<LoopInput> inputs, ClockReading clock)
    {
        var next = 0;
        try
        {
            while (next < inputs.Length)
            {
                Dispatch(inputs[next++], clock);
            }
        }
        catch
        {
            // These inputs are no longer in the inbox, so they must be answered here (hazard 7). The request that failed is in its
            // replica's table, and is answered when the loop ends.
            NeverStarted(inputs[next..]);
            throw;
        }
    }

    private void Dispatch(in LoopInput input, ClockReading clock)
    {
        if (input.Target is { } target)
        {
            if (target.IsGone)
            {
                (input.Payload as Attempt)?.Fail(ResultCode.NotLeader);
                return;
            }

            if (TryTake(target))
            {
                // The first input may be a message, which needs the limits of disk and memory.
                SetAvoidsLeadership();
            }

            // A new replica may have work at once, as at the loop's start.
            Touch(target);
            var replica = target.Replica;
            switch (input.Kind)
            {
                case LoopInputKind.Call:
                    Begin(target, (Attempt)input.Payload!, clock);
                    break;
                case LoopInputKind.Message:
                    _quiet.BeforeMessage(target);
                    replica.Receive(input.Peer, new Incarnation(input.Number), (Message)input.Payload!, clock);
                    break;
                case LoopInputKind.RegisterMessage:
                    replica.Registers.Receive(input.Peer, new Incarnation(input.Number), (RegisterMessage)input.Payload!, clock);
                    break;
                case LoopInputKind.Persisted:
                    replica.Persisted(new PersistSequence(input.Number), clock);
                    break;
                case LoopInputKind.RegistersPersisted:
                    replica.Registers.RegistersPersisted(new PersistNumber(input.Number), clock);
                    break;
                case LoopInputKind.Fetched:
                    replica.EntriesFetched(input.Peer, (IReadOnlyList<Entry>)input.Payload!, clock);
                    break;
                case LoopInputKind.Act:
                    ((Action<Replica, ClockReading>)input.Payload!)(replica, clock);
                    break;
                case LoopInputKind.Host:
                    break;
                default:
                    throw new InvalidOperationException($"An input of kind {input.Kind} names a replica.");
            }

            return;
        }

        switch (input.Kind)
        {
            case LoopInputKind.PeerGone:
                foreach (var hosted in _replicas)
                {
                    Touch(hosted);
                    hosted.Replica.PeerGone(input.Peer, clock);
                }

                break;
            case LoopInputKind.PeerProcess:
                Meet((Hello)input.Payload!, clock);
                break;
            case LoopInputKind.Run:
                ((Action)input.Payload!)();
                break;
            default:
                throw new InvalidOperationException($"An input of kind {input.Kind} names no replica.");
        }
    }

    private bool TryTake(HostedReplica replica)
    {
        var isNew = replica.TryTake();
        if (isNew)
        {
            _replicas.Add(replica);
            replica.Replica.Turns = _turns;
            _reported = default; // Force an update: the number of replicas is unchanged if another one has just ended.
        }

        return isNew;
    }

    private void End(HostedReplica target)
    {
        target.End();
        target.Abandon();
        _replicas.Remove(target);
        _quiet.Forget(target);
        SnapshotEffects.EndStreams(_services, target);
        _unwritten.Note(target);
    }

    private void Begin(HostedReplica target, Attempt call, ClockReading clock)
    {
        var servesByLog = !target.Replica.Registers.ServesByRegisters;
        if (!servesByLog && FailsInRegisters(target, call))
        {
            return;
        }

        if (call.Kind == CallKind.Command)
        {
            BeginWrites(target, call, servesByLog, clock);
        }
        else if (servesByLog && !call.Request.Stale && DiskRules.LeavesReadToLeader(target, _services, clock.Now))
        {
            call.Fail(ResultCode.NotLeader);
        }
        else
        {
            BeginRead(target, call, clock);
        }
    }

    private void BeginWrites(HostedReplica target, Attempt call, bool servesByLog, ClockReading clock)
    {
        target.Replica.Admission.LimitBatches(_services.Host.MaxBatchBytes, _services.Host.ReplicaCount);
        target.Replica.Admission.MaxIdempotencyBytes = _services.Host.MaxIdempotencyBytes;
        target.Replica.Capacity.DiskRefusal = DiskRules.LackOfSpace(target, _services);
        target.Replica.Capacity.IsDiskVeryLow = _services.Host.IsDiskVeryLow;
        call.BeganAt = clock.Now;
        for (var position = 0; position < call.Count; position++)
        {
            var command = call.CommandAt(position);
            if (servesByLog && DiskRules.RefusalOfWrite(target, in command, _services, clock.Now) is { } refusal)
            {
                call.Complete(position, in refusal);
                continue;
            }

            _callsBegun++;
            target.Replica.Admission.Execute(target.Calls.Add(call, position), in command, call.Deadline, clock);
        }
    }

    private void BeginRead(HostedReplica target, Attempt call, ClockReading clock)
    {
        _callsBegun++;
        var id = target.Calls.Add(call);
        ref readonly var request = ref call.Request;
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
                target.Replica.Admission.Get(id, request.Command.Key, request.Stale, call.Deadline, clock);
                break;
            default:
                target.Replica.Admission.Scan(id, request.Page!.Value, request.Stale, call.Deadline, clock);
                break;
        }
    }
}
