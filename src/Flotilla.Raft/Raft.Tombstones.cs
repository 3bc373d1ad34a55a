using Flotilla.Raft.Membership;

namespace Flotilla.Raft;

/// <content>
/// Deletes removed replicas safely. The group may later add the same data directory again, and the new replica would then have forgotten
/// its votes and entries (hazard 17). So a node deletes a replica only after a <i>verdict</i> of the group's leader, and keeps a small
/// record of it, the <see cref="Tombstone"/>.
/// <list type="number">
/// <item><b>Only a confirmed leader knows that a replica is not needed</b> (<see cref="Judge"/>). A configuration without the replica
/// proves nothing, since a new member replays old ones. Nor does <see cref="NotMember"/>, which may be wrong.</item>
/// <item><b>No leader has contacted the replica since it requested the verdict.</b> So no leader has added it again and now relies on its
/// log.</item>
/// <item><b>A replica that may hold writes which the group lacks is kept</b> (<see cref="MustStay"/>,
/// <see cref="Configuration.IsKept"/>).</item>
/// <item><b>A replica that returns follows no leader from before its removal.</b> It begins in the term of the leader that gave the verdict
/// (invariant 1).</item>
/// <item><b>A replica that returns neither votes nor campaigns until its log contains its removal again</b> (<see cref="LacksItsPast"/>).
/// Everything that it acknowledged as a member precedes that entry. If it took part sooner, its vote could elect a replica with an old
/// configuration, or it could elect itself as the only voter of an old configuration.</item>
/// </list>
/// </content>
public sealed partial class Raft
{
    /// <summary>What remains of this group's last replica in this data directory; all zero if there was none.</summary>
    public Tombstone Tombstone { get; }

    /// <summary>This replica was deleted and added again, and its log does not reach its earlier removal yet.</summary>
    /// <remarks>
    /// An entry of a later term comes after the removal even if its index is lower, which means a recovery truncated the log.
    /// </remarks>
    public bool LacksItsPast => Log.LastIndex < Tombstone.Index && Log.LastTerm <= Tombstone.Term;

    /// <summary>
    /// Whether a node may delete its replica. Only an answer after a later round of heartbeats counts (<see cref="IsConfirmed"/>).
    /// </summary>
    public RemovalVerdict Judge(NodeId id, Incarnation incarnation)
    {
        // The leader still sends the log to a removed member for a while, so a follower of this id is a member, or has only just left.
        var isConfigurationFinal = MayAdvance && !Configuration.IsJoint;
        var isInUse = id == _self || FollowerOf(id) is not null;
        if (!isConfigurationFinal || isInUse || !IsConverted)
        {
            return RemovalVerdict.Wait;
        }

        if (Configuration.IsKept(incarnation))
        {
            return RemovalVerdict.Keep;
        }

        // A voter with a full disk may be unable to catch up until a deletion has freed space on that disk.
        var isHeldByAll = Configuration.Voters.All(
            voter => DurableOn(voter) >= ConfigurationIndex || FollowerOf(voter)?.HasNoSpace == true);
        return isHeldByAll && !ReplicasDiffer ? RemovalVerdict.Delete : RemovalVerdict.Wait;
    }

    /// <summary>Whether this removed replica may hold writes that the leader of a term lacks, as far as it knows by itself.</summary>
    public bool MustStay(Term leaderTerm)
    {
        var hasEntries = Log.LastIndex > LogIndex.Zero;
        var mayHaveDiverged = !Admitted || ReplicasDiffer || IsBeyondRecovery(leaderTerm);
        var isAheadOfLeader = Log.LastTerm > leaderTerm;
        return hasEntries && (mayHaveDiverged || isAheadOfLeader);
    }

    /// <summary>
    /// The tombstone that must remain of this replica after a leader's <see cref="RemovalVerdict.Delete"/>; null if the replica must not be
    /// deleted.
    /// </summary>
    /// <param name="leaderTerm">The leader's term.</param>
    /// <param name="committed">The leader's commit index at the time of the verdict.</param>
    /// <param name="requestedAt">When this node requested the verdict.</param>
    public Tombstone? TombstoneAfter(Term leaderTerm, LogIndex committed, Instant requestedAt)
    {
        var isVerdictOutdated = _lastLeaderContact >= requestedAt || Role == Role.Leader || CommitIndex > committed;
        if (MustStay(leaderTerm) || isVerdictOutdated)
        {
            return null;
        }

        return leaderTerm > Term
            ? new Tombstone(leaderTerm, default, committed, Registers)
            : new Tombstone(Term, _votedFor, committed, Registers);
    }

    // Like an empty replica, a replica with only a tombstone holds nothing that could come from another cluster.
    private bool HasOnlyTombstone => Log.LastIndex == LogIndex.Zero && Term == Tombstone.Term;
}

/// <summary>What remains of a deleted replica.</summary>
/// <param name="Term">The least term in which it may take part again.</param>
/// <param name="VotedFor">Its vote in that term, or none.</param>
/// <param name="Index">A committed entry at which it was no member. It has promised nothing later.</param>
/// <param name="Registers">The number of its last register record. The numbers of a new replica continue from there.</param>
public readonly record struct Tombstone(Term Term, NodeId VotedFor, LogIndex Index, ulong Registers);

/// <summary>A leader's answer to a node that has a replica, and believes that it is no member.</summary>
public enum RemovalVerdict
{
    /// <summary>The replica is a member, or the group may still need it: ask again later.</summary>
    Wait = 0,

    /// <summary>The group does not need the replica, so it may be deleted.</summary>
    Delete = 1,

    /// <summary>The replica must be kept for the operator (<see cref="Configuration.IsKept"/>).</summary>
    Keep = 2,
}
