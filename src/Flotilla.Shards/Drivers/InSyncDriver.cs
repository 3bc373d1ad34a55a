using Flotilla.Raft;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Modes;
using Flotilla.Shards.State;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Drivers;

/// <summary>
/// The leader's extra work in the modes sync and chain. In these modes a write is acknowledged only when every member of the <em>in-sync
/// set</em> has stored it, and not just a majority. This class answers the writes that have reached that point, and removes silent members
/// from the set or adds them back. In mode chain it also tells Raft the order in which entries pass from member to member.
/// </summary>
internal sealed class InSyncDriver(ReplicaContext context, InSyncTracker inSync, Proposals writes, ReplicaMoves moves)
    : ReplicaPart(context)
{
    private readonly List<NodeId> _membersOfChain = [];

    /// <summary>Updates Raft's chain of followers if the in-sync set has changed. Only a leader in mode chain has a chain.</summary>
    public void FollowChain()
    {
        if (!Leads || Ownership.Mode != ShardMode.Chain)
        {
            if (_membersOfChain.Count > 0)
            {
                _membersOfChain.Clear();
                Raft.Chain = [];
            }

            return;
        }

        var members = inSync.Members(Raft, Ownership, LastApplied);
        if (!_membersOfChain.SequenceEqual(members))
        {
            _membersOfChain.Clear();
            _membersOfChain.AddRange(members);
            Raft.Chain = [.. ChainOrder.Of(Context.Self, members).Skip(1)]; // The first in the order is this leader.
        }
    }

    /// <summary>Answers the writes that all in-sync members hold, and proposes to remove members from the set or add them back.</summary>
    public void KeepInSync()
    {
        if (!Leads)
        {
            // This replica no longer knows what the others hold. The next leader does, and answers retries of the write.
            writes.GiveUpHeld(Output);
        }
        else if (writes.HasHeld || Ownership.NeedsAllInSync)
        {
            writes.Release(inSync.HeldByAll(Raft, Ownership, LastApplied), Output);
            if (Ownership.NeedsAllInSync && inSync.Check(Raft, Ownership, LastApplied, Now) is { } step)
            {
                _ = moves.Propose(step);
            }
        }
    }
}
