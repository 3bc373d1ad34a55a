using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards.Requests;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>The texts that explain a refusal to clients.</summary>
internal static class Explanations
{
    /// <summary>Returns the explanation of a refusal; null if the reason's code says enough.</summary>
    public static string? Of(HostedReplica hosted, Reason reason) => reason switch
    {
        Reason.ReplicasDiffer => $"the replicas of shard {hosted.Genesis.Shard} differ, so it takes no writes. Nothing was written. "
            + "flotilla status names them, and says what to do",
        Reason.TooManyRecords limit =>
            $"the records that this batch names have more than {limit.MaxBytes >> 20} MiB, and must all be in memory at once. "
            + "Nothing was written. Name fewer, or start the nodes with more memory (--memory)",
        Reason.Busy busy => busy.Text,
        Reason.OverQuota quota => quota.Text,
        Reason.NoSpaceHere => hosted.Replica.Capacity.DiskRefusal,
        Reason.FullMemory full => $"the memory of {full.Nodes} is full, and shard {hosted.Genesis.Shard} has a replica there. "
            + "Nothing was written. Delete records, or start the node with more memory (--memory); writes resume automatically",
        Reason.FullDisks full => $"shard {hosted.Genesis.Shard} can't accept writes, because the disks of {full.Nodes} are full. "
            + "Nothing was written. Free up space there; writes resume automatically",
        Reason.SilentMember silent => OfSilence(hosted, silent.Node),
        _ => null,
    };

    private static string OfSilence(HostedReplica hosted, NodeId node)
    {
        var shard = hosted.Genesis.Shard;
        var link = hosted.Replica.Modes.LinkTo(node);
        var broken = link.IsNone ? "" : $": the chain is broken at {link} → {node}";
        var mode = ClusterState.NameOf(hosted.Replica.Ownership.Mode);
        return $"node {node} does not answer{broken}, and in mode {mode} shard {shard} must have every write on it. Nothing was written. "
            + "Start it, wait until it is taken out of the in-sync set (--heal-after), or switch to mode raft";
    }
}
