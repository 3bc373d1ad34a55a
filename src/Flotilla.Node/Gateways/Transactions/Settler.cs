using Flotilla.Calls;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;

namespace Flotilla.Node.Gateways.Transactions;

/// <summary>Sends settlements. Any of them may fail, since the <see cref="TransactionSweeper"/> repeats what is left.</summary>
internal sealed class Settler(ITargets targets, CallRunner runner)
{
    /// <summary>Commits or aborts parts whose outcome is known. Returns true if the shard's log has done so.</summary>
    public async Task<bool> FinishAsync(Party holder, IReadOnlyList<(UInt128 Id, LogIndex Committed)> attempts) =>
        (await SendAsync(holder, new Settlement.Finish(holder.Group, attempts))).Code == ResultCode.Ok;

    /// <summary>
    /// Commits or aborts parts as their common anchor decides. The anchor aborts the attempts that it has not decided yet.
    /// </summary>
    public async Task ResolveAsync(Party holder, IReadOnlyList<TransactionAttempt> attempts)
    {
        var anchor = attempts[0].Anchor;
        if (await SendAsync(anchor, new Settlement.Abort(anchor.Group, holder.Group, attempts)) is { Code: ResultCode.Ok } answer)
        {
            await SendAsync(holder, Settlement.Decode(answer.Value));
        }
    }

    /// <summary>Brings a settlement into a shard's log, also while a register epoch runs.</summary>
    public async Task<CommandResult> SendAsync(Party shard, Settlement settlement)
    {
        var deadline = NodeClock.Now.PlusMs(TransactionAttempt.MaxTimeoutMs);
        var call = new StepCall(
            targets, new ReplicaRequest(settlement.ToCommand(), shard.Shard, Stale: false, Forward: true, deadline) { AsOpen = false });
        await runner.RunAsync(call);
        return call.Outcome.Result;
    }
}
