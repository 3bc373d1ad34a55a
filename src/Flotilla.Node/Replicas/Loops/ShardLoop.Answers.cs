using Flotilla.Calls;
using Flotilla.Node.Replicas.Pacing;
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
            var answer = outcome with { Result = result, Detail = result.Reason is { } reason ? Explanations.Of(hosted, reason) : null };
            if (result.Reason is Reason.NoSpaceHere && DiskRules.HandsOver(hosted, _services))
            {
                answer = answer with { Result = CommandResult.Of(ResultCode.NoQuorum) };
            }

            latencies = latencies.With(hosted.Calls.Complete(id, stall is null ? answer : DiskRules.DuringStall(in answer, stall)), now);
        }

        foreach (var (id, page) in output.Pages)
        {
            latencies = latencies.With(hosted.Calls.Complete(id, outcome with { Page = page }), now);
        }

        _services.Throttle.Note(latencies);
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
}
