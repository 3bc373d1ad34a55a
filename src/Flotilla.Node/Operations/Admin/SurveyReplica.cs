using Flotilla.Node.Cluster;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Quorum;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>The first step of <see cref="RecoverShard"/>, which changes nothing: asks a replica for the end of its log.</summary>
internal sealed record SurveyReplica : AdminRequest
{
    private const string VersionsMayRepeat =
        "Record versions may be reused, since the cluster's upgrade is not finished: afterwards restart programs that hold "
        + "versions, ETags or watch cursors";

    /// <inheritdoc/>
    public override Receiver Receiver => Receiver.Replica;

    /// <inheritdoc/>
    public override int Level => FormatLevel.NamedReleases;

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, _) =>
    {
        var raft = replica.Raft;
        var warning = raft.Level < FormatLevel.Recovery ? VersionsMayRepeat : null;
        return new SurveyReply(StateOf(raft, context.Cluster), raft.Log.LastIndex, raft.Log.LastTerm, warning);
    });

    private static SurveyedState StateOf(Raft.Raft raft, ClusterState cluster) => raft switch
    {
        { MayRecover: false } => SurveyedState.Unusable,
        { IsListening: true } => SurveyedState.Starting,
        { Leader.IsNone: false } => SurveyedState.HasLeader,
        { Level: >= FormatLevel.Placement, Configuration: { IsJoint: true } joint }
            when LacksMajority(joint.OldVoters, cluster) || LacksMajority(joint.Voters, cluster) => SurveyedState.LacksJointMajority,
        _ => SurveyedState.Leaderless,
    };

    private static bool LacksMajority(IReadOnlyCollection<NodeId> voters, ClusterState cluster) =>
        voters.Count(cluster.IsAlive) < Majority.Of(voters.Count);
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
