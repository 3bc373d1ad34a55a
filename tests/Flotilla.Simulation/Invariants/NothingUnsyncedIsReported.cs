using Flotilla.Raft;
using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Invariants;

/// <summary>A replica acknowledges only entries that are on its disk (hazard 12), and sends a term only when the disk has it.</summary>
public sealed class NothingUnsyncedIsReported : Invariant
{
    /// <inheritdoc/>
    public override void Sending(HostedReplica hosted, NodeId to, Message message)
    {
        // If the disk is in a later term, it already had these entries, or writes both in one batch. For the leader of the older
        // term, this looks like a late answer.
        if (message is AppendEntriesReply { Success: true } reply
            && reply.Term == hosted.DurableState.Term
            && reply.MatchIndex > hosted.DurableLog.Last)
        {
            throw Broken($"{hosted.Name} acknowledges {reply.MatchIndex}, but its disk holds {hosted.DurableLog.Last}");
        }

        if (message is AppendEntriesReply
                or InstallSnapshotReply
                or RequestVote { PreVote: false }
                or RequestVoteReply { PreVote: false, Granted: true }
            && message.Term > hosted.DurableState.Term)
        {
            throw Broken($"{hosted.Name} speaks of {message.Term}, but its disk says {hosted.DurableState}");
        }
    }
}
