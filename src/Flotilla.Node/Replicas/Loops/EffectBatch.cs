using Flotilla.Machines.Sockets;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Image;
using Flotilla.Topology;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// Collects the effects of the replicas that a loop flushes in one step, so that they share one write to the log and one frame for each
/// peer. A persist is a numbered write to the log, and a message may have to wait until some persist is durable.
/// Only the loop's thread uses it.
/// </summary>
internal sealed class EffectBatch(LoopServices services)
{
    private readonly List<OutboundMessage> _sendNow = [];
    private readonly List<(HostedReplica, StateCheckpoint)> _checkpoints = [];
    private WalJob _job = WalJob.Rent();

    /// <summary>The batch needs a sync that will probably be quick, and the report of that sync will cause another step.</summary>
    public bool AwaitsQuickSync => _job.MustSync && _job.IsReportAwaited && services.Wal.SyncLatency.IsQuick;

    /// <summary>Flushes a replica, adds its effects to the batch, and tells the node what has changed in the replica.</summary>
    public void Flush(HostedReplica hosted, ClockReading clock)
    {
        if (DiskRules.LeavesReadToLeader(hosted, services, clock.Now))
        {
            hosted.Replica.Admission.LeaveReadsToLeader();
        }

        var leaseReadsBefore = hosted.Replica.Raft.LeaseReads;
        var output = hosted.Flush(clock);
        if (hosted.Replica.Raft.LeaseReads > leaseReadsBefore)
        {
            NodeMetrics.LeaseReads.Add(hosted.Replica.Raft.LeaseReads - leaseReadsBefore);
        }

        // The node handles a lost membership like a change of role.
        var hasNewRole = hosted.LostItsMembership;
        hasNewRole |= CarryOutAll(hosted, output, clock.Now);
        var reconfigured = hosted.News.TakeReconfigured();
        hosted.Publish(clock.Now, important: hasNewRole || reconfigured || hosted.IsStatusBehind);
        if (hasNewRole)
        {
            services.Host.RoleChanged(hosted);
        }

        if (reconfigured)
        {
            services.Host.ConfigurationChanged(hosted);
        }

        if (hosted.News.Take(clock.Now) is { } news)
        {
            services.Host.ShardChanged(news);
        }
    }

    /// <summary>Emits the batch: first to the disk, because it takes longest, and then to the peers.</summary>
    /// <param name="syncOn">The loop that may sync the log itself; null to leave that to the log's thread.</param>
    /// <param name="moreCheckpointsFollow">Whether other replicas of the loop are about to begin checkpoints too.</param>
    public void Emit(EventLoop? syncOn, bool moreCheckpointsFollow)
    {
        if (_checkpoints.Count > 0)
        {
            services.Records.Writer.Write([.. _checkpoints], moreCheckpointsFollow);
            _checkpoints.Clear();
        }

        if (!_job.IsEmpty)
        {
            _job.Loop = syncOn;
            services.Wal.Submit(_job);
            _job = WalJob.Rent();
        }

        if (_sendNow.Count > 0)
        {
            services.Host.Send(_sendNow);
            _sendNow.Clear();
        }
    }

    /// <summary>Carries out a replica's effects, or adds them to the batch. Returns true if its role, term or leader changed.</summary>
    private bool CarryOutAll(HostedReplica hosted, ReplicaOutput output, Instant now)
    {
        var hasNewRole = false;
        foreach (var effect in output.Effects)
        {
            CarryOut(hosted, effect);
            hasNewRole |= effect is Effect.RoleChanged;
        }

        CarryOutRegisterEffects(hosted, output);
        if (output.Moves.Count > 0)
        {
            NodeMetrics.MovedBytes.Add(output.Moves.Sum(static move => move.Message is MoveMessage.Data data ? data.Items.Length : 0L));
            DelayDecisions(hosted, output.Moves);
            services.Host.Send(output.Moves);
        }

        CarryOutRecordEffects(hosted, output, now);
        return hasNewRole;
    }

    /// <summary>
    /// Takes out the requests that let another shard accept frozen slots, and sends them once this shard's pub/sub messages are published.
    /// Otherwise the message of a write at the new owner could overtake that of an earlier write to the same key.
    /// </summary>
    private void DelayDecisions(HostedReplica hosted, List<(ShardId Shard, GroupId Group, MoveMessage Message)> moves)
    {
        if (hosted.Replica.Options.Channels is not { } channels || !channels.IsPublishing(hosted.Genesis.Group))
        {
            return;
        }

        var decisions = moves.FindAll(static move => move.Message is MoveMessage.Decide);
        if (decisions.Count > 0)
        {
            _ = moves.RemoveAll(static move => move.Message is MoveMessage.Decide);
            channels.WhenPublished(hosted.Genesis.Group, () => hosted.Tell((_, _) => services.Host.Send(decisions)));
        }
    }

    /// <summary>Carries out one effect, or adds it to the batch.</summary>
    private void CarryOut(HostedReplica hosted, Effect effect)
    {
        switch (effect)
        {
            case Effect.Persist persist:
                _job.Add(hosted, persist);
                hosted.NotePersist(persist);
                break;
            case Effect.Send send:
                var message = new OutboundMessage(send.To, hosted.Genesis.Group, send.Message) { Shard = hosted.Genesis.Shard };
                var waitsForDisk = send.After.Value != 0;
                if (!waitsForDisk)
                {
                    _sendNow.Add(message);
                }
                else
                {
                    // Jobs are written in order, so the persist that this message waits for is in this job or an earlier one.
                    _job.Add(message, mustSync: hosted.LacksSync(send.After));
                }

                break;
            case Effect.Fetch fetch:
                services.Wal.Fetch(hosted, fetch);
                break;
            case Effect.DropEntries release:
                _job.Releases.Add((hosted, release.Through));
                break;
            case Effect.RoleChanged:
                break; // The caller reports it, once for the whole flush.
            case Effect.ConfigurationChanged:
                hosted.News.Reconfigured = true;
                break;
            case Effect when SnapshotEffects.Includes(effect):
                SnapshotEffects.Carry(services, hosted, effect);
                break;
            default:
                throw new InvalidOperationException($"A replica emitted {effect.GetType().Name}, which it should deal with inside.");
        }
    }

    /// <summary>
    /// Adds the effects of a replica's registers, which hold the writes of the modes quorum and async. They come after the other effects
    /// of the flush, because the log has one order for both.
    /// </summary>
    private void CarryOutRegisterEffects(HostedReplica hosted, ReplicaOutput output)
    {
        if (output.RegisterPersist is { } persist)
        {
            _job.Add(hosted, persist);
            hosted.OnDisk.Registers.OverlayBytes = hosted.Replica.Registers.OverlayBytes;

            // A period in mode quorum or async (an epoch) has ended. Only a few markers of it (milestones) are still needed, so a
            // checkpoint of these replaces all of the epoch's records in the log.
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
            var message = new OutboundMessage(send.To, hosted.Genesis.Group, null, send.Message, send.ToIncarnation)
            {
                Shard = hosted.Genesis.Shard,
            };
            var waitsForDisk = send.After != default;
            if (!waitsForDisk)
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

    private void CarryOutRecordEffects(HostedReplica hosted, ReplicaOutput output, Instant now)
    {
        if (output.Reads.Count > 0)
        {
            services.Records.Readers.Read(hosted, output.Reads, now);
        }

        SnapshotEffects.Carry(services, hosted, output);
        if (output.Checkpoint is { } checkpoint)
        {
            _checkpoints.Add((hosted, checkpoint));
        }
    }
}
