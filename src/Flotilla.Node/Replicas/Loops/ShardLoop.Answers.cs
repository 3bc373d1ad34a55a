using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Pacing;
using Flotilla.Raft;
using Flotilla.Shards.Requests;

namespace Flotilla.Node.Replicas.Loops;

/// <content>Answers requests, and explains refusals.</content>
internal sealed partial class ShardLoop
{
    private void Answer(HostedReplica hosted)
    {
        var output = hosted.Output;
        if (output.Replies.Count + output.Pages.Count == 0)
        {
            return;
        }

        var now = NodeClock.Now;
        var latencies = default(Latencies);
        var outcome = default(Outcome) with { Mode = hosted.AnswersIn, IsEvictable = !hosted.Replica.Cache!.Records.IsWhole };
        var stall = _services.Host.StalledBecause;
        foreach (var (id, result) in output.Replies)
        {
            var answer = outcome with { Result = result, Detail = result.Reason is { } reason ? Explain(hosted, reason) : null };
            latencies = latencies.With(hosted.Calls.Complete(id, stall is null ? answer : DiskRules.DuringStall(in answer, stall)), now);
        }

        foreach (var (id, page) in output.Pages)
        {
            latencies = latencies.With(hosted.Calls.Complete(id, outcome with { Page = page }), now);
        }

        _services.Pace.Note(latencies);
    }

    /// <summary>Fails requests that never reached a replica. Nothing was written.</summary>
    private static void NeverStarted(ReadOnlySpan<LoopInput> inputs)
    {
        foreach (ref readonly var input in inputs)
        {
            if (input.Payload is Attempt call)
            {
                call.Fail(ResultCode.NotLeader);
            }
        }
    }

    /// <summary>What clients are told of a reason; null if its code says enough.</summary>
    private static string? Explain(HostedReplica hosted, Reason reason) => reason switch
    {
        Reason.ReplicasDiffer => $"the replicas of shard {hosted.Genesis.Shard} differ, so it takes no writes. Nothing was written. "
            + "flotilla status names them, and says what to do",
        Reason.TooManyRecords limit =>
            $"the records that this batch names have more than {limit.MaxBytes >> 20} MiB, and must all be in memory at once. "
            + "Nothing was written. Name fewer, or start the nodes with more memory (--memory)",
        Reason.Busy busy => busy.Text,
        Reason.OverQuota quota => quota.Text,
        Reason.NoRoomHere => hosted.Replica.Room.DiskRefusal,
        Reason.FullMemory full => $"the memory of {full.Nodes} is full, and shard {hosted.Genesis.Shard} has a replica there. "
            + "Nothing was written. Delete records, or start the node with more memory (--memory); writes go on by themselves",
        Reason.FullDisks full => $"full disks keep shard {hosted.Genesis.Shard} from taking a write: those of {full.Nodes}. "
            + "Nothing was written. Free space there; it goes on by itself",
        Reason.SilentMember silent => ExplainSilence(hosted, silent.Node),
        _ => null,
    };

    private static string ExplainSilence(HostedReplica hosted, NodeId node)
    {
        var shard = hosted.Genesis.Shard;
        var link = hosted.Replica.Modes.LinkTo(node);
        var broken = link.IsNone ? "" : $": the chain is broken at {link} → {node}";
        var mode = ClusterState.NameOf(hosted.Replica.Ownership.Mode);
        return $"node {node} does not answer{broken}, and in mode {mode} shard {shard} must have every write on it. Nothing was written. "
            + "Start it, wait until it is taken out of the in-sync set (--heal-after), or switch to mode raft";
    }
}
