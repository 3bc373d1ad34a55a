using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// The first step of <see cref="RemoveNode"/>, which changes nothing: asks a shard's leader for a member's data directory. The code of the
/// <see cref="MemberReply"/> is the state of the node's removal: done if the node is not a member, and under way if it is.
/// </summary>
internal sealed record InspectMember(NodeId Node) : AdminRequest
{
    /// <inheritdoc/>
    public override bool MayHaveBegun(AdminReply reply) => false;

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, _) =>
    {
        var raft = replica.Raft;
        var isMember = raft.Configuration.Find(Node) is not null || raft.CommittedConfiguration.Configuration.Find(Node) is not null;
        return new MemberReply(isMember ? ChangeCode.UnderWay : ChangeCode.Done, null, raft.IncarnationOf(Node));
    });
}
