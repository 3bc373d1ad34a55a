using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>Asks the leader of the shard that keeps the document of users and permissions for the document's newest version.</summary>
/// <remarks>
/// This is a linearizable read (docs/internals/raft.md). The leader has applied an entry of its term, so it knows all that was committed
/// before the call. A majority then answers a heartbeat that was sent after the call, which shows that there was no later leader.
/// </remarks>
internal sealed record ConfirmAccess : AccessRequest
{
    /// <inheritdoc/>
    public override async Task<AdminReply> HandleAsync(AdminContext context)
    {
        var deadline = NodeClock.After(context.Timeout);
        ReadIndex? read = null;
        return await Polling.UntilAsync(
            () => context.Local.RunOnLoopAsync(Step, otherwise: AdminReply.NotLeader, context.Timeout),
            static reply => reply.Code != ChangeCode.UnderWay,
            deadline,
            PollInterval.Every(5));

        // The first call begins the read, and each later call checks whether the read is confirmed.
        AdminReply Step(Replica replica, ClockReading clock)
        {
            if (read is not null)
            {
                return Check(replica, read);
            }

            if (Refusal(context, replica) is { } refusal)
            {
                return refusal;
            }

            read = new ReadIndex(replica.Raft.Term, replica.Raft.BeginRound(clock.Now), replica.Raft.CommitIndex);
            return new(ChangeCode.UnderWay);
        }
    }

    private static AdminReply Check(Replica replica, ReadIndex read)
    {
        if (replica.Raft.Role != Role.Leader || replica.Raft.Term != read.Term)
        {
            return AdminReply.NotLeader;
        }

        return replica.LastApplied >= read.CommitIndex && replica.Raft.IsConfirmed(read.HeartbeatRound)
            ? new AccessReply(ChangeCode.Done, null, replica.Ownership.AccessVersion)
            : new AdminReply(ChangeCode.UnderWay, "a majority of its voters has not answered");
    }

    private sealed record ReadIndex(Term Term, ulong HeartbeatRound, LogIndex CommitIndex);
}
