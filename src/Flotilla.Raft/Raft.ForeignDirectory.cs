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
    /// The log does not reach the entry that added this data directory. So if the log lists this node as a voter, it means an earlier
    /// directory. Two such replicas could form a majority of the initial configuration, so they neither campaign nor vote. No election
    /// needs them, because a learner is promoted only once it has the entry that added it.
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
        var isInConfiguration = !request.ReceiverIncarnation.IsNone;
        var memberDirectory = isInConfiguration ? request.ReceiverIncarnation : request.Met;
        if (!Admitted || memberDirectory.IsNone || memberDirectory == _incarnation)
        {
            return false;
        }

        if (Role == Role.Leader)
        {
            return isInConfiguration && request.Term > Term;
        }

        return (isInConfiguration && request.Term >= Term) || !knowsLeader;
    }

    /// <summary>Whether this leader may admit the replica. A replica with state needs a leader that it knows (invariant 4).</summary>
    private bool MayBeAdmitted(NodeId leader, Incarnation incarnation, Term term)
    {
        if (Admitted || IsEmpty || HasOnlyTombstone)
        {
            return true;
        }

        // A replica that a recovery has shut out must not return under a leader from before that recovery.
        var isFromBeforeRecovery = term < Term && LacksRecovery;
        return IncarnationOf(leader) == incarnation && !isFromBeforeRecovery;
    }

    /// <summary>
    /// Returns whether this incarnation may speak for the node. The incarnation in the configuration counts or, for an initial voter
    /// without one, the first that was met, which this method stores. A node that is unknown here may be a member by entries that have not
    /// arrived yet, so it is accepted, and its term decides.
    /// </summary>
    private bool Recognizes(NodeId from, Incarnation incarnation)
    {
        if (Configuration.Find(from) is { Incarnation: { IsNone: false } named })
        {
            return named == incarnation;
        }

        if (!_admission.Others.Contains(from))
        {
            return true;
        }

        var isStoredIncarnation = _admission.Meet(from, incarnation, IsEmpty, out var isFirstContact);
        if (isFirstContact)
        {
            MarkMet(from);
        }

        return isStoredIncarnation || Configuration.Find(from) is null;
    }

    /// <summary>Admits this replica, because the leader's configuration names its incarnation.</summary>
    private void AdmitSelf()
    {
        IsRemoved = false;
        if (!_admission.Admitted)
        {
            _admission.Admit();
            MarkIdentityDirty();
            RestartElectionTimer();
        }
    }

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
