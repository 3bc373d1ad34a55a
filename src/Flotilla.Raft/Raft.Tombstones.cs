using Flotilla.Primitives;
using Flotilla.Raft.Membership;

namespace Flotilla.Raft;

/// <content>
/// A removed replica is deleted, and its group may later add the same data directory again (hazard 17). Only a <see cref="Tombstone"/>
/// remains in between.
/// <list type="number">
/// <item><b>Only a confirmed leader knows that a replica is not needed</b> (<see cref="Judge"/>). A configuration without the replica
/// proves nothing, since a new member replays old ones. Nor does <see cref="NotMember"/>, which may be wrong.</item>
/// <item><b>No leader has reached the replica since it asked.</b> So nobody has added it again, and relies on its log.</item>
/// <item><b>A replica that may hold writes which the group lacks stays</b> (<see cref="MustStay"/>,
/// <see cref="Configuration.IsKept"/>).</item>
/// <item><b>A replica that returns follows no leader from before its removal.</b> It begins in the term of the leader of 1.</item>
/// <item><b>It neither votes nor campaigns until its log has its removal again</b> (<see cref="LacksItsPast"/>). All that it had
/// acknowledged as a member lies before that entry. Earlier, a replica with an old configuration could be elected with its vote, or it
/// could elect itself as the only voter of one.</item>
/// </list>
/// </content>
public sealed partial class Raft
{
    /// <summary>What remains of this group's last replica in this data directory; all zero if there was none.</summary>
    public Tombstone Tombstone { get; }

    /// <summary>This replica has returned, and its log does not reach its earlier removal yet.</summary>
    /// <remarks>An entry of a later term lies behind it, even at a lower index: a recovery has cut the log then.</remarks>
    public bool LacksItsPast => Log.LastIndex < Tombstone.Index && Log.LastTerm <= Tombstone.Term;

    /// <summary>
    /// Whether a node may delete its replica. Only an answer after a later round of heartbeats counts (<see cref="IsConfirmed"/>).
    /// </summary>
    public RemovalVerdict Judge(NodeId id, Incarnation incarnation)
    {
        if (!MayAdvance || Configuration.IsJoint || Level < FormatLevel.Placement || id == _self || FollowerOf(id) is not null)
        {
            return RemovalVerdict.Wait;
        }

        if (Configuration.IsKept(incarnation))
        {
            return RemovalVerdict.Keep;
        }

        // A full disk may not catch up before a deletion has made room on it.
        var isHeldByAll =
            Configuration.Voters.All(voter => DurableOn(voter) >= ConfigurationIndex || FollowerOf(voter)?.HasNoSpace == true);
        return isHeldByAll && !ReplicasDiffer ? RemovalVerdict.Delete : RemovalVerdict.Wait;
    }

    /// <summary>Whether this removed replica may hold writes that the leader of a term lacks, as far as it knows by itself.</summary>
    public bool MustStay(Term leaderTerm) =>
        Log.LastIndex > LogIndex.Zero && (!Admitted || ReplicasDiffer || IsBeyondRecovery(leaderTerm) || Log.LastTerm > leaderTerm);

    /// <summary>What must remain of this replica after a leader's <see cref="RemovalVerdict.Delete"/>; null if all must.</summary>
    /// <param name="leaderTerm">The leader's term.</param>
    /// <param name="committed">Its commit index at the verdict.</param>
    /// <param name="requestedAt">When this node asked it.</param>
    public Tombstone? TombstoneAfter(Term leaderTerm, LogIndex committed, Instant requestedAt)
    {
        if (MustStay(leaderTerm) || _lastLeaderContact >= requestedAt || Role == Role.Leader || CommitIndex > committed)
        {
            return null;
        }

        return leaderTerm > Term
            ? new Tombstone(leaderTerm, default, committed, Registers)
            : new Tombstone(Term, _votedFor, committed, Registers);
    }

    // Like an empty replica, it has nothing that could be another cluster's.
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
    /// <summary>It is a member, or the group may still need it: ask again.</summary>
    Wait = 0,

    /// <summary>The group does not need it.</summary>
    Delete = 1,

    /// <summary>It stays for the operator (<see cref="Configuration.IsKept"/>).</summary>
    Keep = 2,
}
