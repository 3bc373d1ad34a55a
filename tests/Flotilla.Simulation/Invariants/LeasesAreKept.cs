using Flotilla.Raft;
using Flotilla.Raft.Quorum;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// While a leader holds a lease by its own clock, a majority of its voters has voted in no later term (hazards 32 and 33).
/// </summary>
/// <remarks>A stale read also needs a write and a read within the rest of the lease. This check needs no such luck.</remarks>
public sealed class LeasesAreKept(World world) : Invariant
{
    private readonly Dictionary<(ShardId Shard, Incarnation Voter), Term> _votedIn = [];

    /// <inheritdoc/>
    public override void Sending(HostedReplica hosted, NodeId to, Message message)
    {
        if (message is RequestVote { PreVote: false } or RequestVoteReply { PreVote: false, Granted: true })
        {
            _votedIn[(hosted.Genesis.Shard, hosted.Node.Incarnation)] = message.Term;
            foreach (var node in world.Nodes)
            {
                if (node.Up && World.ReplicaOn(node, hosted.Genesis.Shard) is { } other)
                {
                    Stepped(other);
                }
            }
        }
    }

    /// <inheritdoc/>
    public override void Stepped(HostedReplica hosted)
    {
        var raft = hosted.Replica.Raft;
        if (raft.HoldsLease(hosted.Node.Clock.Read().Now))
        {
            world.Count("step with a lease");
            Check(hosted, raft.Configuration.Voters);
            if (raft.Configuration.IsJoint)
            {
                Check(hosted, raft.Configuration.OldVoters);
            }
        }
    }

    private void Check(HostedReplica leader, IReadOnlyList<NodeId> voters)
    {
        var raft = leader.Replica.Raft;
        var gone = voters.Where(voter => _votedIn.GetValueOrDefault((leader.Genesis.Shard, raft.IncarnationOf(voter))) > raft.Term);
        if (voters.Count - gone.Count() < Majority.Of(voters.Count))
        {
            throw Broken($"{leader.Name} holds a lease in {raft.Term}, but {string.Join(" and ", gone)} have voted in a later term");
        }
    }
}
