using Flotilla.Shards;
using Flotilla.Shards.State;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// Asks the leader of the shard that keeps the document of users and permissions to write its next version. <see cref="ClusterAccess"/>
/// repeats the request until it is done or refused. A reply that is under way with a version above the next one means that the leader can't
/// tell whether an earlier request took effect.
/// </summary>
/// <param name="BasedOn">The version that the new document was made from.</param>
/// <param name="Pages">The pages to replace (<see cref="AccessPages"/>).</param>
internal sealed record SetAccess(ulong BasedOn, ReadOnlyMemory<byte> Pages) : AccessRequest
{
    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) =>
        context.ReplyOnLoopAsync((replica, _) => Refusal(context, replica) ?? Replace(context, replica));

    private AdminReply Replace(AdminContext context, Replica replica)
    {
        var currentVersion = replica.Ownership.AccessVersion;

        // A shard without any document may still have to take one over, which this node knows only after an exchange of gossip.
        var mayMissDocument = currentVersion == 0 && !context.Services.Gossip.IsComparedOrAlone;
        if (currentVersion < BasedOn || mayMissDocument)
        {
            return new(ChangeCode.NotReady, "its leader may not have heard of the newest users yet: try again");
        }

        var nextVersion = AccessPages.VersionAfter(BasedOn, Pages);
        if (currentVersion == BasedOn)
        {
            return replica.Moves.Propose(new ShardLogEntry.SetAccess(nextVersion, Pages))
                ? new AccessReply(ChangeCode.UnderWay, "it is being written", currentVersion)
                : AdminReply.LeaderNotReady;
        }

        // The document has changed since BasedOn. The request is done if this very change was applied, by an earlier attempt. HadAccess
        // returns null if it can't tell.
        var code = replica.Ownership.HadAccess(nextVersion, Pages.Span) switch
        {
            true => ChangeCode.Done,
            null when currentVersion >= nextVersion => ChangeCode.UnderWay,
            _ => ChangeCode.Refused,
        };
        return new AccessReply(code, null, currentVersion);
    }
}
