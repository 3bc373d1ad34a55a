using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// Asks a shard's leader whether a node may delete its replica. The leader gives a verdict only after a majority has confirmed that it
/// still leads. <see cref="Placement.RemovedReplicas"/> sends the request.
/// </summary>
/// <param name="Node">The node with the replica.</param>
/// <param name="Directory">The data directory of that node.</param>
internal sealed record ConfirmRemoval(NodeId Node, Incarnation Directory) : AdminRequest
{
    /// <inheritdoc/>
    public override async Task<AdminReply> HandleAsync(AdminContext context)
    {
        var deadline = NodeClock.After(context.Timeout / 2);

        // If the leader has a verdict, it begins a round of heartbeats (otherwise round is null). Once a majority has answered that
        // round, the verdict is made again and returned.
        var round = await context.Local.RunOnLoopAsync(BeginRoundIfDecided, otherwise: null, context.Timeout);
        if (round is not null)
        {
            await Polling.UntilAsync(
                () => context.Local.RunOnLoopAsync((replica, _) => round.IsConfirmedAt(replica), otherwise: true, context.Timeout),
                static isConfirmedOrTimedOut => isConfirmedOrTimedOut,
                deadline,
                PollInterval.Every(10));
        }

        return await context.ReplyOnLoopAsync((replica, _) => new RemovalVerdictReply(
            round?.IsConfirmedAt(replica) == true ? replica.Raft.Judge(Node, Directory) : RemovalVerdict.Wait,
            replica.Raft.Term,
            replica.Raft.CommitIndex));
    }

    private HeartbeatRound? BeginRoundIfDecided(Replica replica, ClockReading clock) =>
        replica.Raft.Judge(Node, Directory) == RemovalVerdict.Wait ? null : new(replica.Raft.Term, replica.Raft.BeginRound(clock.Now));

    private sealed record HeartbeatRound(Term Term, ulong Number)
    {
        public bool IsConfirmedAt(Replica replica) => replica.Raft.Term == Term && replica.Raft.IsConfirmed(Number);
    }
}

/// <summary>The reply to <see cref="ConfirmRemoval"/>.</summary>
/// <param name="Verdict">Whether the replica may be deleted, must stay, or must ask again later.</param>
/// <param name="Term">The leader's term.</param>
/// <param name="CommitIndex">The leader's commit index.</param>
internal sealed record RemovalVerdictReply(RemovalVerdict Verdict, Term Term, LogIndex CommitIndex) : AdminReply(ChangeCode.Done);
