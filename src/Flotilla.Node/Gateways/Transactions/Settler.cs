using Flotilla.Calls;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;

namespace Flotilla.Node.Gateways.Transactions;

/// <summary>
/// The second phase of two-phase commit: tells shards to commit or abort their prepared writes (parts). Such a message is a settlement. The
/// holder is the shard that has the part, and the anchor is the shard whose log records the decision. Any settlement may fail, since the
/// <see cref="TransactionSweeper"/> repeats what is left.
/// </summary>
internal sealed class Settler(ITargets targets, CallRunner runner)
{
    /// <summary>The log index that tells <see cref="FinishAsync"/> to abort a part.</summary>
    public static LogIndex Abort => LogIndex.Zero;

    /// <summary>
    /// Commits or aborts parts whose outcome is known. Each attempt comes with the log index of its part to commit it, or with
    /// <see cref="Abort"/>. Returns true if the holder's log has done so.
    /// </summary>
    public async Task<bool> FinishAsync(Party holder, IReadOnlyList<(UInt128 Id, LogIndex Committed)> attempts) =>
        (await SendAsync(holder, new Settlement.Finish(holder.Group, attempts))).Code == ResultCode.Ok;

    /// <summary>
    /// Settles parts whose outcome is not known. Their common anchor aborts the attempts that it has not decided yet, and answers with the
    /// outcomes of all of them. That answer is passed on to the holder.
    /// </summary>
    public async Task ResolveAsync(Party holder, IReadOnlyList<TransactionAttempt> attempts)
    {
        var anchor = attempts[0].Anchor;
        if (await SendAsync(anchor, new Settlement.Abort(anchor.Group, holder.Group, attempts)) is { Code: ResultCode.Ok } answer)
        {
            await SendAsync(holder, Settlement.Decode(answer.Value));
        }
    }

    /// <summary>
    /// Brings a settlement into a shard's log, even while the shard's other writes bypass the log (modes quorum and async).
    /// </summary>
    public async Task<CommandResult> SendAsync(Party shard, Settlement settlement)
    {
        var deadline = NodeClock.Now.PlusMs(TransactionAttempt.MaxTimeoutMs);
        var call = new StepCall(
            targets, new ReplicaRequest(settlement.ToCommand(), shard.Shard, Stale: false, Forward: true, deadline) { AsOpen = false });
        await runner.RunAsync(call);
        return call.Outcome.Result;
    }
}
