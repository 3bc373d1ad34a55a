using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways.Backups;

/// <summary>A replica's reply to a step of a backup snapshot. <paramref name="Slots"/> is the number of slots of its shard.</summary>
internal readonly record struct BackupSnapshotReply(ChangeCode Code, string? Detail = null, int Slots = 0);

/// <summary>Carries the steps of backup snapshots between processes. Thread-safe, and never throws.</summary>
internal sealed class BackupSnapshotPeers(ClusterState cluster, PeerTransport transport)
{
    /// <summary>Executes a step that another process has sent, and answers it.</summary>
    public static async Task ServeAsync(KeptSnapshots snapshots, PeerSession session, CallRequest request, ShardChange step)
    {
        var reply = new BackupSnapshotReply(ChangeCode.Done);
        if (step.Kind <= ChangeKind.BackupKeep)
        {
            reply = await snapshots.StepAsync(request.Shard, step.Kind, step.Index.Value);
        }
        else
        {
            snapshots.Hear(step.Kind, step.Index.Value);
        }

        var change = new ChangeReply(reply.Code, Index: new LogIndex((ulong)reply.Slots));
        session.Reply(new CallReply(request.Id, default, null, default, null, reply.Detail) { Change = change });
    }

    /// <summary>Sends a step to another node, without retries.</summary>
    public async Task<BackupSnapshotReply> RequestAsync(NodeId node, ShardRoute route, ChangeKind step, ulong id)
    {
        if (transport.LinkOf(node)?.Session is not { } session || !session.Remote.Release.Reads(FormatLevel.Transactions))
        {
            return new(ChangeCode.Unreachable);
        }

        var call = new AwaitedReply(route, anyReplica: true, NodeClock.Now.PlusMs(KeptSnapshots.RoundMs));
        var request = CallRequest.ChangeOf(0, route.Shard, KeptSnapshots.RoundMs, new ShardChange(step, default, Index: new LogIndex(id)));
        var (outcome, reply) = await session.ForwardAsync(call, request);
        return outcome == ForwardOutcome.Answered && reply.Change is { } change
            ? new(change.Code, reply.Detail, (int)change.Index.Value)
            : new(ChangeCode.Unreachable);
    }

    /// <summary>Notifies all other nodes without waiting. At a node that misses the message, holds and backup snapshots expire.</summary>
    public void TellAll(ChangeKind news, ulong id)
    {
        if (cluster.Table.Shards is [var any, ..])
        {
            foreach (var node in cluster.Nodes.Keys.Where(node => node != cluster.Self).Order())
            {
                _ = RequestAsync(node, any, news, id);
            }
        }
    }
}
