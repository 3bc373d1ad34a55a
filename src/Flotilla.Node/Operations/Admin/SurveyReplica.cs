using Flotilla.Node.Cluster;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Raft.Quorum;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>The first step of <see cref="RecoverShard"/>, which changes nothing: asks a replica for the end of its log.</summary>
internal sealed record SurveyReplica : AdminRequest
{
    private const string SlotsAreNotRepaired =
        "Since the cluster's upgrade is not finished, slots that have moved lately may lose their owner or get lower versions: "
        + "afterwards run flotilla upgrade finish, flotilla recover --all-shards and flotilla renew-versions";

    /// <inheritdoc/>
    public override Receiver Receiver => Receiver.Replica;

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, _) =>
    {
        var raft = replica.Raft;
        var warning = raft.Level < FormatLevel.SlotRepair ? SlotsAreNotRepaired : null;
        return new SurveyReply(StateOf(raft, context), raft.Log.LastIndex, raft.Log.LastTerm, warning);
    });

    private static SurveyedState StateOf(Raft.Raft raft, AdminContext context) => raft switch
    {
        { MayRecover: false } => SurveyedState.Unusable,
        { IsListening: true } => SurveyedState.Starting,
        { Leader.IsNone: false } => SurveyedState.HasLeader,
        { Configuration: { IsJoint: true } joint } when LacksMajority(joint, context.Cluster) => SurveyedState.LacksJointMajority,
        _ => SurveyedState.Leaderless,
    };

    private static bool LacksMajority(Configuration joint, ClusterState cluster) =>
        joint.OldVoters.Count(cluster.IsAlive) < Majority.Of(joint.OldVoters.Count)
        || joint.Voters.Count(cluster.IsAlive) < Majority.Of(joint.Voters.Count);
}

/// <summary>The state of a replica, as far as it matters for a recovery.</summary>
internal enum SurveyedState
{
    /// <summary>The replica has just started, and does not know yet whether there is a leader.</summary>
    Starting,

    /// <summary>The replica knows a leader.</summary>
    HasLeader,

    /// <summary>The replica has no leader, and could become the only voter.</summary>
    Leaderless,

    /// <summary>
    /// Like <see cref="Leaderless"/>, in a joint configuration whose old or new voters have lost their majority. No election can succeed,
    /// although the routing table may show a majority: it lists the old voters until that configuration is committed, and then the new.
    /// </summary>
    LacksJointMajority,

    /// <summary>The replica must not become the only voter, for example because its data directory was rolled back.</summary>
    Unusable,
}

/// <summary>The reply to <see cref="SurveyReplica"/>.</summary>
/// <param name="State">The state of the replica.</param>
/// <param name="LastIndex">The index of the last entry in its log.</param>
/// <param name="LastTerm">The term of that entry.</param>
/// <param name="Detail">A warning for an operator who recovers the shard from this replica, or null.</param>
internal sealed record SurveyReply(SurveyedState State, LogIndex LastIndex, Term LastTerm, string? Detail)
    : AdminReply(ChangeCode.Done, Detail);
