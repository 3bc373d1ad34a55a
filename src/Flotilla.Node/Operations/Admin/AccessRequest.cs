using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.State;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// A request to the leader of the shard that keeps the document of users and permissions. <see cref="Topology.Ownership.AccessHolders"/>
/// argues why no committed version of the document is lost.
/// </summary>
internal abstract record AccessRequest : AdminRequest
{
    /// <summary>
    /// Why this replica can't answer for the document, or not yet; null if it can. If the node knows a newer version than the shard's log,
    /// this method begins to copy that version into the log.
    /// </summary>
    protected static AdminReply? Refusal(AdminContext context, Replica replica)
    {
        var gossiped = context.Cluster.Access;
        if (replica.Raft.Role != Role.Leader)
        {
            return AdminReply.NotLeader;
        }

        if (replica.LastTerm != replica.Raft.Term)
        {
            return new(ChangeCode.NotReady, "its leader is new: try again");
        }

        if (replica.Ownership.State == ShardState.Retired || gossiped.Keeper?.Key != context.Key)
        {
            return new(ChangeCode.NotReady, "another shard keeps the users: try again");
        }

        if (replica.IsConverting)
        {
            return new(ChangeCode.NotReady, "its data is being converted: try again");
        }

        // The pages that gossip has in a newer version than the log does, as many as fit into one change.
        var missingPages = AccessPages.Part(gossiped.State.Pages.NewerThan(replica.Ownership.Access));
        if (missingPages.Count == 0)
        {
            return null;
        }

        // Copy the pages only once this node has caught up with the gossip, because it might not have the newest ones before.
        if (context.Services.Gossip.IsComparedOrAlone)
        {
            var versionAfterCopy = replica.Ownership.Access.With(missingPages).Version;
            _ = replica.Moves.Propose(new ShardLogEntry.SetAccess(versionAfterCopy, AccessPages.Write(missingPages)));
        }

        return new(ChangeCode.NotReady, $"it takes over version {gossiped.State.Version} of the users: try again");
    }
}

/// <summary>The reply to an <see cref="AccessRequest"/>. <paramref name="Version"/> is the document's version in the shard's log.</summary>
internal sealed record AccessReply(ChangeCode Code, string? Detail, ulong Version) : AdminReply(Code, Detail);
