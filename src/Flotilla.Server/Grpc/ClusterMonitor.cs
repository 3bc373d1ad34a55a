using Flotilla.Contracts.Protos;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Server.Status;
using Flotilla.Wire.Rpc;
using Google.Protobuf.Collections;

namespace Flotilla.Server.Grpc;

/// <summary>Streams the cluster as this process knows it: after each change, and at an interval. Thread-safe.</summary>
internal sealed class ClusterMonitor(IGateway gateway, TimeProvider time)
{
    // The gateway has snapshots but no events, so changes are found by polling. This interval limits the delay.
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(100);

    /// <summary>Sends events until the caller disconnects, or until <paramref name="isStillAuthorized"/> returns false.</summary>
    public async Task StreamAsync(
        TimeSpan interval, RpcStreamWriter<MonitorEvent> writer, Func<bool> isStillAuthorized, CancellationToken cancellation)
    {
        using var timer = new PeriodicTimer(PollInterval, time);
        MonitorEvent? lastSent = null;
        var sentAt = 0L;
        ClusterStatus? lastPolled = null;
        do
        {
            var status = gateway.Status;
            var isDue = lastSent is null || time.GetElapsedTime(sentAt) >= interval;
            if (!isDue && ReferenceEquals(status, lastPolled))
            {
                continue; // The snapshot is unchanged, so wait for the next tick.
            }

            lastPolled = status;
            var current = ToProto(status);
            if (isDue || !WithoutCounters(current).Equals(lastSent))
            {
                await writer.WriteAsync(current);
                lastSent = WithoutCounters(current);
                sentAt = time.GetTimestamp();
            }
        }
        while (await timer.WaitForNextTickAsync(cancellation) && isStillAuthorized());
    }

    /// <summary>Converts the cluster status to an event.</summary>
    internal static MonitorEvent ToProto(ClusterStatus status)
    {
        var proto = new MonitorEvent
        {
            Node = status.Node.ToString(),
            Router = status.IsRouter,
            ClusterId = status.ClusterId.ToString("x16"),
            AgeMs = (ulong)Math.Max(0, status.AgeMs),
        };
        foreach (var node in status.Nodes)
        {
            proto.Nodes.Add(
                new Contracts.Protos.Node
                {
                    Id = node.Node.ToString(),
                    Http = node.Http ?? "",
                    Rpc = node.Rpc,
                    Resp = node.Resp ?? "",
                    Alive = node.Alive,
                });
        }

        foreach (var shard in status.Shards)
        {
            var protoShard = new Shard
            {
                Id = (uint)shard.Shard.Value,
                State = shard.State,
                Mode = shard.Mode,
                Leader = shard.Leader.Value ?? "",
                Term = shard.Term.Value,
                Version = shard.Version,
            };
            if (shard.Mode is "quorum" or "async")
            {
                protoShard.Open = shard.IsOpen;
            }

            AddNames(protoShard.Voters, shard.Voters);
            AddNames(protoShard.Learners, shard.Learners);
            AddNames(protoShard.InSync, shard.InSync);
            foreach (var (first, last) in shard.Ranges)
            {
                protoShard.Ranges.Add(new SlotRange { First = (uint)first, Last = (uint)last });
            }

            proto.Shards.Add(protoShard);
        }

        foreach (var replica in status.Local)
        {
            proto.Replicas.Add(new Contracts.Protos.Replica
            {
                Shard = (uint)replica.Shard.Value,
                Role = ClusterDocuments.RoleName(replica),
                Term = replica.Term.Value,
                Leader = replica.Leader.Value ?? "",
                CommitIndex = replica.CommitIndex.Value,
                LastApplied = replica.LastApplied.Value,
                LastLogIndex = replica.LastLogIndex.Value,
                SnapshotIndex = replica.SnapshotIndex.Value,
                Keys = (ulong)replica.Keys,
                Bytes = (ulong)replica.Bytes,
                OverlayKeys = (ulong)(replica.Epoch?.Keys ?? 0),
                OverlayBytes = (ulong)(replica.Epoch?.Bytes ?? 0),
            });
        }

        return proto;
    }

    /// <summary>The parts of an event that count as a change. Leaves out the numbers that change with every write.</summary>
    private static MonitorEvent WithoutCounters(MonitorEvent full)
    {
        var stripped = full.Clone();
        stripped.AgeMs = 0;
        foreach (var shard in stripped.Shards)
        {
            shard.Version = "";
        }

        foreach (var replica in stripped.Replicas)
        {
            replica.CommitIndex = replica.LastApplied = replica.LastLogIndex = replica.SnapshotIndex
                = replica.Keys = replica.Bytes = replica.OverlayKeys = replica.OverlayBytes = 0;
        }

        return stripped;
    }

    private static void AddNames(RepeatedField<string> to, IReadOnlyList<NodeId> nodes)
    {
        foreach (var node in nodes)
        {
            to.Add(node.ToString());
        }
    }
}
