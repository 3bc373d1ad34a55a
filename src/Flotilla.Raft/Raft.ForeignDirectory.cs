namespace Flotilla.Raft;

/// <content>
/// Protects a group from a node that runs with the wrong data directory: an earlier directory of that node that was put back, or a
/// directory of another cluster. Clusters that started with the same flags have the same group ids, but their logs hold different entries
/// under the same index and term.
/// <para>An <i>incarnation</i> is the random id of a node's data directory, so a wiped node has a new one. Only an <i>admitted</i> replica
/// may vote and acknowledge. A replica <i>expels</i> itself by durably giving up its admission.</para>
/// <list type="number">
/// <item>The foreign replica decides nothing. Votes and acknowledgements count only from the incarnation that is the member or was met
/// first. This holds on both sides, so the other members never elect it.</item>
/// <item>The foreign replica accepts no entries from the other members. A leader tells each follower which incarnation is the member. If
/// that is another one, the replica expels itself durably before it looks at the entries. It believes a leader of its own term or a later
/// one, and also a sender that it knows under another incarnation.</item>
/// <item>A leader expels itself only for a later term. If two clusters are mixed, one of them has the majority, and never
/// hears the other's leader.</item>
/// <item>The foreign log is still dangerous if an operator mistakes the directory for a wiped one and adds it as a member. So an expelled
/// replica with state accepts admission only from a leader whose incarnation it knows. An empty replica accepts any leader.</item>
/// <item>A mistaken expulsion repairs itself. The replica has forgotten nothing, so it can safely return at any time. It is admitted again
/// once all others say that they have stored its incarnation, or once a leader that it knows names it.</item>
/// </list>
/// </content>
public sealed partial class Raft
{
    /// <summary>
    /// The log does not reach the entry that added this data directory, so a voter with this node's name in it is an earlier directory. Two
    /// such replicas could form a majority of the initial configuration, so they neither campaign nor vote. No election needs them: a
    /// learner is promoted only once it has that entry.
    /// </summary>
    private bool LacksOwnAddition => _admission.WasAddedByLeader
        && MemberIncarnation(_self) != _incarnation
        && _configurations.At(CommitIndex).Find(_self)?.Incarnation != _incarnation;

    /// <summary>
    /// A leader says that an earlier directory of this node is the member. The other initial voters can't say so if they were wiped too.
    /// </summary>
    private bool NamesWipedDirectory(AppendEntries request) =>
        _admission is { JoinedLater: true, Admitted: false } && IsEmpty
        && !request.ReceiverIncarnation.IsNone && request.ReceiverIncarnation != _incarnation;

    /// <summary>
    /// Whether a leader's message says that another data directory is the member, and must be believed (invariants 2 and 3).
    /// <paramref name="knowsLeader"/> is false if this replica knows the sender under another incarnation.
    /// </summary>
    private bool NamesAnotherDirectory(AppendEntries request, bool knowsLeader)
    {
        var isNamed = !request.ReceiverIncarnation.IsNone;
        var member = isNamed ? request.ReceiverIncarnation : request.Met;
        var isNewer = isNamed && (Role == Role.Leader ? request.Term > Term : request.Term >= Term);
        return Admitted && !member.IsNone && member != _incarnation && (isNewer || (!knowsLeader && Role != Role.Leader));
    }

    /// <summary>Whether this leader may admit the replica. A replica with state needs a leader that it knows (invariant 4).</summary>
    private bool MayBeAdmitted(NodeId leader, Incarnation incarnation, Term term) =>
        Admitted || IsEmpty || HasOnlyTombstone || (IncarnationOf(leader) == incarnation && (term >= Term || !LacksRecovery));

    /// <summary>
    /// A leader of <paramref name="term"/> says that another incarnation is the member. If a recovery shut out this
    /// replica, it keeps that term, and so never takes part again (<c>Raft.Recovery.cs</c>).
    /// </summary>
    private void ExpelSelf(Term term)
    {
        BecomeFollower(IsBeyondRecovery(term) ? term : Term, default);
        _admission.Expel();
        _queryEmptyAt = _now;
        MarkIdentityDirty();
    }

    /// <summary>The incarnation that this leader met first for a follower, if the configuration names none.</summary>
    private Incarnation MetAs(NodeId follower) =>
        MemberIncarnation(follower).IsNone && IsStoredDurably(follower) ? _admission.Stored(follower) : default;
}
