using System.Text;
using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards;

namespace Flotilla.Node.Replicas.Loops;

/// <content>Answers requests, and explains refusals.</content>
internal sealed partial class ShardLoop
{
    private void Answer(HostedReplica hosted)
    {
        var output = hosted.Output;
        var outcome = default(Outcome) with { Mode = hosted.AnswersIn, IsEvictable = hosted.Cache.WholeBytes > hosted.Cache.MaxBytes };
        var stall = _services.Host.StalledBecause;
        foreach (var (id, result) in output.Replies)
        {
            var answer = outcome with { Result = result, Detail = Words(hosted, in result) };
            hosted.Calls.Remove(id)?.Complete(stall is null ? answer : DuringStall(in answer, stall));
        }

        foreach (var (id, page) in output.Pages)
        {
            hosted.Calls.Remove(id)?.Complete(outcome with { Page = page });
        }
    }

    /// <summary>Names the stall as the cause if a request has waited in vain, or has found too many others waiting.</summary>
    private static Outcome DuringStall(in Outcome answer, string stall) => answer.Result.Code switch
    {
        ResultCode.Indeterminate => answer with { Detail = $"the write may still take effect, but {stall}" },
        ResultCode.NoQuorum => answer with { Detail = stall },
        ResultCode.Overloaded when answer.Result is { Value.IsEmpty: true, Version.Counter: 0 } =>
            answer with { Result = CommandResult.Of(ResultCode.NoQuorum), Detail = stall },
        _ => answer,
    };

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

    /// <summary>The text for a refusal whose result names nodes.</summary>
    private static string? Words(HostedReplica hosted, in CommandResult result)
    {
        if (result is { Code: ResultCode.ReplicaUnavailable, Value.IsEmpty: true })
        {
            return $"the replicas of shard {hosted.Genesis.Shard} differ, so it takes no writes. Nothing was written. "
                + "flotilla status names them, and says what to do";
        }

        if (result is { Code: ResultCode.Overloaded, Version.Counter: > 0 and var limit })
        {
            return $"the records that this batch names have more than {limit >> 20} MiB, and must all be in memory at once. "
                + "Nothing was written. Name fewer, or start the nodes with more memory (--memory)";
        }

        if (Busy.CauseOf(in result) is not BusyCause.None and var cause)
        {
            return Busy.TextOf(cause);
        }

        if (result is { Code: ResultCode.Overloaded, Value.IsEmpty: true })
        {
            return hosted.Replica.DiskRefusal;
        }

        if (result.Code is not (ResultCode.NoRoom or ResultCode.ReplicaUnavailable or ResultCode.Overloaded) || result.Value.IsEmpty)
        {
            return null;
        }

        var (nodes, shard) = (Encoding.ASCII.GetString(result.Value.Span), hosted.Genesis.Shard);
        if (result.Code == ResultCode.Overloaded)
        {
            return $"the memory of {nodes} is full, and shard {shard} has a replica there. "
                + "Nothing was written. Delete records, or start the node with more memory (--memory); writes go on by themselves";
        }

        if (result.Code == ResultCode.NoRoom)
        {
            return $"full disks keep shard {shard} from taking a write: those of {nodes}. "
                + "Nothing was written. Free space there; it goes on by itself";
        }

        var link = hosted.Replica.LinkTo(new NodeId(nodes));
        var broken = link.IsNone ? "" : $": the chain is broken at {link} → {nodes}";
        var mode = ClusterState.NameOf(hosted.Replica.Ownership.Mode);
        return $"node {nodes} does not answer{broken}, and in mode {mode} shard {shard} must have every write on it. Nothing was written. "
            + "Start it, wait until it is taken out of the in-sync set (--heal-after), or switch to mode raft";
    }
}
