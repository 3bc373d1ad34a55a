using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>The first step of <see cref="RemoveNode"/>, which changes nothing: asks a leader whether a node is a member.</summary>
internal sealed record InspectMember(NodeId Node) : AdminRequest
{
    /// <inheritdoc/>
    public override bool MayHaveBegun(AdminReply reply) => false;

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, _) =>
    {
        var raft = replica.Raft;
        var isMember = raft.Configuration.Find(Node) is not null || raft.CommittedConfiguration.Configuration.Find(Node) is not null;
        return new InspectionReply(isMember, raft.IncarnationOf(Node));
    });
}

/// <summary>The reply to <see cref="InspectMember"/>.</summary>
/// <param name="IsMember">The node is in the shard's newest or in its committed configuration.</param>
/// <param name="Directory">The member's data directory; none if the leader does not know it.</param>
internal sealed record InspectionReply(bool IsMember, Incarnation Directory) : AdminReply(ChangeCode.Done);
