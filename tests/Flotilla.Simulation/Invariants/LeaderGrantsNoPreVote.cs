using Flotilla.Raft;
using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Invariants;

/// <summary>A leader helps no other replica to depose it (hazard 3; Ongaro's dissertation, section 9.6).</summary>
public sealed class LeaderGrantsNoPreVote : Invariant
{
    // A candidate may grant one, and win in the same step. So the step before counts too.
    private readonly Dictionary<HostedReplica, Term?> _ledBefore = [];

    /// <inheritdoc/>
    public override void Stepped(HostedReplica hosted) => _ledBefore[hosted] = LedTerm(hosted);

    /// <inheritdoc/>
    public override void Sending(HostedReplica hosted, NodeId to, Message message)
    {
        if (message is RequestVoteReply { PreVote: true, Granted: true } && LedTerm(hosted) is { } term
            && term == _ledBefore.GetValueOrDefault(hosted))
        {
            throw Broken($"{hosted.Name} leads {term}, and grants {to} a pre-vote");
        }
    }

    private static Term? LedTerm(HostedReplica hosted) => hosted.Replica.Raft is { Role: Role.Leader } raft ? raft.Term : null;
}
