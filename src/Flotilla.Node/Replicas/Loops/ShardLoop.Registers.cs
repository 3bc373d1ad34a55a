using Flotilla.Node.Network;
using Flotilla.Registers;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Replicas.Loops;

/// <content>Carries out the effects of registers.</content>
internal sealed partial class ShardLoop
{
    /// <summary>
    /// Adds the effects of a replica's registers to the batch, after the other effects of the flush. The log has one order for both.
    /// </summary>
    private void CarryRegisters(HostedReplica hosted, ReplicaOutput output)
    {
        if (output.RegisterPersist is { } persist)
        {
            _job.Add(hosted, persist);
            hosted.OnDisk.Registers.OverlayBytes = hosted.Replica.Registers.OverlayBytes;

            // After an epoch only a few milestones remain. A checkpoint of them replaces all of its records in the log.
            if (persist.Records.Any(static record => record is RegisterRecord.Milestone { Kind: MilestoneKind.Ended }))
            {
                hosted.WantCheckpoint();
            }
        }

        if (hosted.TryBeginCheckpoint())
        {
            _job.Checkpoints.Add((hosted, hosted.Replica.Registers.TakeRegisterCheckpoint()));
        }

        foreach (var send in output.RegisterSends)
        {
            var message = new OutboundMessage(send.To, hosted.Genesis.Group, null, send.Message, send.ToIncarnation);
            if (send.After == default)
            {
                _sendNow.Add(message);
            }
            else
            {
                // Jobs are written in order. The persist that this message waits for is in this job or an earlier one, and requests
                // its own sync.
                _job.Add(message, mustSync: false);
            }
        }
    }

    /// <summary>
    /// Refuses requests that another voter can serve better: writes for which this node has no memory; in mode async, reads while the disk
    /// is full, because new writes are missing here; and all requests during a stall. Stale reads are always served. A low disk accepts no
    /// puts, so that space remains for deletes. Registers check for a full disk themselves.
    /// </summary>
    private bool FailsInRegisters(HostedReplica target, Attempt call)
    {
        // Other kinds of writes do not go to registers, or were begun earlier, perhaps here.
        var isNewWrite =
            call is { Kind: CallKind.Command, Request.Command.WriteIdentity: null or WriteIdentity.ByRegister or WriteIdentity.NameWanted };
        var mayGoElsewhere = isNewWrite || call is { Kind: not CallKind.Command, Request.Stale: false };
        if (mayGoElsewhere && _services.Host.StalledBecause is { } stall && _services.Host.HasWillingVoter(target.Genesis.Shard))
        {
            call.Fail(ResultCode.NoQuorum, stall);
            return true;
        }

        var refusal = isNewWrite
            ? _services.Host.NoRegisterWritesBecause
                ?? (call.Request.Command.Kind == CommandKind.Put && !_services.Host.IsFull ? _services.Host.NoWritesBecause : null)
            : call is { Kind: not CallKind.Command, Request.Stale: false }
                && target.Replica is { HasNoSpace: true, Ownership.Mode: ShardMode.Async }
                    ? "its disk is full"
                    : null;
        if (refusal is not null)
        {
            call.Fail(ResultCode.NoSpace, refusal);
        }

        return refusal is not null;
    }

    /// <summary>
    /// The stream to a process is open. Quiet groups that relied on an earlier process of that node wake. Register epochs may
    /// continue without a voter that has lost its disk.
    /// </summary>
    private void Meet(Hello process, ClockReading clock)
    {
        _quiet.ProcessIs(process, clock.Now, _touch);
        if (process.Incarnation.IsNone)
        {
            return;
        }

        foreach (var hosted in _replicas)
        {
            hosted.Replica.Registers.HeardOf(process.Node, process.Incarnation, clock);
        }
    }
}
