using Flotilla.Raft.Identity;
using Flotilla.Raft.Membership;
using Flotilla.Raft.Quorum;

namespace Flotilla.Raft;

/// <content>
/// Elections (the paper, 5.2 and 5.4.1), PreVote (dissertation, 9.6) and leader stickiness (4.2.3).
/// <para>An <i>incarnation</i> is the random id of a node's data directory, so a wiped node has a new one. Votes count only from the
/// incarnation that is the member. A replica without any state (an <i>empty</i> one) may have been wiped, so it first asks the others
/// whether it may vote (<c>Identity/Admission.cs</c>).</para>
/// <list type="number">
/// <item>A pre-candidate raises no term, so a replica that cannot win does not disturb the others.</item>
/// <item>Granting a pre-vote promises nothing and changes nothing. If it reset the voter's own timer, a replica that cannot win could keep
/// the others from starting an election (hazard 4).</item>
/// <item>A candidate counts its own vote only once it is durable, as it does with all other votes. Otherwise it could forget the vote in a
/// crash, and vote again in the same term (hazard 2).</item>
/// <item>A vote is valid for its whole term. So a candidate that has timed out still counts late votes while it asks for pre-votes again,
/// and raises its term only if a voter has refused. Otherwise no election could succeed with a voter that answers more slowly than
/// candidates retry.</item>
/// </list>
/// </content>
public sealed partial class Raft
{
    /// <summary>
    /// After a leader's death the other voters spread their elections over this time, so that they rarely collide. Milliseconds.
    /// </summary>
    private const double HintSpreadMs = 50;

    /// <summary>
    /// The election timeout as a multiple of the event loop lag. A vote takes about four steps, each of which lags: the candidate's log,
    /// the voter, the voter's log, and the candidate. Also, on an overloaded machine a leader occasionally pauses for five times the lag,
    /// and should remain the leader.
    /// </summary>
    private const int TimeoutPerLoopLag = 8;

    private readonly Dictionary<NodeId, Vote> _preVotes = [];
    private readonly Dictionary<NodeId, Vote> _votes = []; // The votes of the current term.
    private bool _hasCampaigned; // Whether this replica has requested votes in the current term, since it started.
    private readonly bool _leadsFirst; // At the group's very first start, this replica requests votes before the others.
    private Instant _electionDeadline;
    private Instant _lastLeaderContact = Instant.LongAgo;
    private Instant _queryEmptyAt; // When this replica next sends an EmptyRequest, to be admitted or to check for a rollback.

    private readonly record struct Vote(bool Granted, Incarnation Incarnation, IReadOnlyList<KnownPeer> Known);

    /// <summary>The event loop lag of the processes of this cluster. The host sets it.</summary>
    public LoopLag LoopLag { get; set; } = LoopLag.None;

    /// <summary>The present election timeout: the configured one, or longer while most voters are overloaded.</summary>
    public int ElectionTimeoutMs => TimeoutFor(LoopLag.OfMajority(Configuration.Voters));

    /// <summary>This replica has asked for votes in the present term, and knows no leader.</summary>
    private bool CountsVotes => Role == Role.Candidate || (Role == Role.PreCandidate && _hasCampaigned);

    /// <summary>This replica leads, or heard from its leader within the shortest election timeout.</summary>
    private bool LeaderIsAlive =>
        Role == Role.Leader || (!Leader.IsNone && _now.MsSince(_lastLeaderContact) < ElectionTimeoutMs);

    private int TimeoutFor(int loopLagMs) => Math.Clamp(
        TimeoutPerLoopLag * loopLagMs,
        _options.ElectionTimeoutMs,
        Math.Max(_options.ElectionTimeoutMs, _options.LongestElectionTimeoutMs));

    private void RestartElectionTimer() =>
        _electionDeadline = _now.PlusMs(ElectionTimeoutMs + RandomMs(ElectionTimeoutMs) + AvoidanceDelayMs);

    /// <summary>
    /// A candidate retries sooner than a follower starts an election. If one of three voters is dead, a candidate cannot detect a
    /// split vote. Retrying is cheap, because each attempt starts with a PreVote.
    /// </summary>
    private void RestartCandidateTimer() =>
        _electionDeadline = _now.PlusMs((ElectionTimeoutMs + RandomMs(ElectionTimeoutMs)) / 2);

    private void BecomeFollower(Term term, NodeId leader)
    {
        if (Role == Role.Leader)
        {
            StopLeading();
        }

        if (leader != Leader)
        {
            FailForwardedReads();
        }

        if (term > Term)
        {
            Term = term;
            _votedFor = default;
            _hardStateDirty = true;
        }

        Role = Role.Follower;
        Leader = leader;
        IsQuiet = false;
        _hasCampaigned = false;
        _votes.Clear();
        RestartElectionTimer();
    }

    private void StartPreVote()
    {
        // A lease that this replica has granted forbids an election until it ends (Raft.Lease.cs).
        if (_now < BoundUntil)
        {
            _electionDeadline = BoundUntil.PlusMs(RandomMs(HintSpreadMs));
            return;
        }

        RestartCandidateTimer();
        if (IsRemoved || !MayCampaign || LacksRecovery)
        {
            // This replica must not request votes, but it no longer trusts a silent leader.
            FailForwardedReads();
            Leader = default;
            return;
        }

        if (DiskIsStalled)
        {
            // The replica could not make its own vote durable, so it cannot win.
            SayThatNobodyLeads();
            return;
        }

        FailForwardedReads();
        Role = Role.PreCandidate;
        Leader = default;
        _preVotes.Clear();
        foreach (var member in Configuration.Members)
        {
            if (member.Suffrage != Suffrage.Learner && member.Id != _self)
            {
                Send(
                    member.Id,
                    new RequestVote(Term.Next, PreVote: true, Log.LastIndex, Log.LastTerm, Transfer: false)
                    {
                        Promise = PromiseOf(member.Id)
                    },
                    default);
            }
        }

        _preVotes[_self] = new Vote(true, default, _admission.Known);
        CountPreVotes();
    }

    private void Campaign(bool transfer, Instant endedLease = default)
    {
        FailForwardedReads();
        Role = Role.Candidate;
        Leader = default;

        // Invariant 4: a candidate that no voter has refused asks again in the same term, so that late votes still count.
        if (!_hasCampaigned || _votes.Values.Any(static vote => !vote.Granted))
        {
            Term = Term.Next;
            _votedFor = _self;
            _hardStateDirty = true;
            _hasCampaigned = true;
            _votes.Clear();
        }

        RestartCandidateTimer();
        foreach (var member in Configuration.Members)
        {
            if (member.Suffrage != Suffrage.Learner && member.Id != _self)
            {
                Send(
                    member.Id,
                    new RequestVote(Term, PreVote: false, Log.LastIndex, Log.LastTerm, transfer)
                    {
                        Promise = PromiseOf(member.Id),
                        Lease = endedLease
                    },
                    PendingHardState);
            }
        }
    }

    private void CountOwnVote()
    {
        _votes[_self] = new Vote(true, default, _admission.Known);
        CountVotes();
    }

    /// <summary>
    /// Grants or refuses a vote. A replica that was added to the group, or added again, refuses until its log has reached that change of
    /// members (<see cref="LacksOwnAddition"/>, <see cref="LacksItsPast"/>).
    /// </summary>
    private void OnRequestVote(NodeId from, RequestVote request)
    {
        // The paper, 5.4.1: the candidate's log must be at least as up-to-date as the voter's.
        var upToDate = request.LastLogTerm > Log.LastTerm
            || (request.LastLogTerm == Log.LastTerm && request.LastLogIndex >= Log.LastIndex);
        var mayVote = !LacksItsPast && !LacksOwnAddition;
        var isEligible = upToDate && mayVote;

        if (request.PreVote)
        {
            // A stalled disk could not make the real vote durable in time.
            var wouldVote = isEligible && request.Term > Term && !LeaderIsAlive && !DiskIsStalled;
            var replyTerm = wouldVote ? request.Term : Term;
            Send(from, new RequestVoteReply(replyTerm, PreVote: true, wouldVote, _admission.Known) { Promise = PromiseOf(from) }, default);
            return;
        }

        var granted = isEligible && (_votedFor.IsNone || _votedFor == from);
        if (granted)
        {
            if (_votedFor.IsNone)
            {
                _votedFor = from;
                _hardStateDirty = true;
            }

            BecomeFollower(Term, Leader);
        }

        Send(from, new RequestVoteReply(Term, PreVote: false, granted, _admission.Known) { Promise = PromiseOf(from) }, PendingHardState);
    }

    private void OnRequestVoteReply(NodeId from, Incarnation incarnation, RequestVoteReply reply)
    {
        var isExpected = reply.PreVote ? Role == Role.PreCandidate : CountsVotes;
        var expectedTerm = reply.PreVote && reply.Granted ? Term.Next : Term;
        if (!isExpected || reply.Term != expectedTerm)
        {
            return; // The reply is outdated.
        }

        // Unless the configuration names this replica's data directory, ignore a vote from a peer that knows this node under another one.
        if (reply.Granted && Configuration.Find(_self) is { Incarnation.IsNone: true } && _admission.ContradictsSelf(reply.Known))
        {
            return;
        }

        if (reply.PreVote)
        {
            _preVotes[from] = new Vote(reply.Granted, incarnation, reply.Known);
            CountPreVotes();
        }
        else
        {
            _votes[from] = new Vote(reply.Granted, incarnation, reply.Known);
            CountVotes();
        }
    }

    private void CountPreVotes()
    {
        switch (Count(_preVotes))
        {
            case VoteResult.Won:
                Campaign(transfer: false);
                break;
            case VoteResult.Lost:
                BecomeFollower(Term, default);
                break;
        }
    }

    private void CountVotes()
    {
        switch (Count(_votes))
        {
            case VoteResult.Won:
                BecomeLeader();
                break;
            case VoteResult.Lost when Role == Role.Candidate:
                // A split vote: another candidate asked at the same moment. There is no leader, so retry soon.
                BecomeFollower(Term, default);
                _electionDeadline = _now.PlusMs(RandomMs(ElectionTimeoutMs / 2.0));
                break;
        }
    }

    private VoteResult Count(Dictionary<NodeId, Vote> votes)
    {
        // In a joint configuration the candidate needs a majority of both halves, and loses if either half rejects it.
        var result = Count(votes, Configuration.Voters);
        if (!Configuration.IsJoint)
        {
            return result;
        }

        return (result, Count(votes, Configuration.OldVoters)) switch
        {
            (VoteResult.Won, VoteResult.Won) => VoteResult.Won,
            (VoteResult.Lost, _) or (_, VoteResult.Lost) => VoteResult.Lost,
            _ => VoteResult.Pending,
        };
    }

    private VoteResult Count(Dictionary<NodeId, Vote> votes, IReadOnlyList<NodeId> voters)
    {
        int yes = 0, no = 0;
        foreach (var voter in voters)
        {
            if (!votes.TryGetValue(voter, out var vote))
            {
                continue;
            }

            if (!vote.Granted)
            {
                no++;
            }
            else if (!IsContradicted(votes, voter, vote.Incarnation))
            {
                yes++;
            }
        }

        return Majority.Count(voters.Count, yes, no);
    }

    /// <summary>
    /// Whether any granted vote lists a different incarnation for this voter. The voter may then have been wiped, and have
    /// forgotten an earlier vote, so its vote does not count.
    /// </summary>
    private bool IsContradicted(Dictionary<NodeId, Vote> votes, NodeId voter, Incarnation incarnation)
    {
        // If the configuration names the incarnation, the incarnations that others met do not matter.
        if (voter == _self || Configuration.Find(voter) is { Incarnation.IsNone: false })
        {
            return false;
        }

        foreach (var vote in votes.Values)
        {
            if (vote.Granted && Admission.Contradicts(vote.Known, voter, incarnation))
            {
                return true;
            }
        }

        return false;
    }

    private void QueryWhetherOthersAreEmpty()
    {
        if (!_admission.IsInitial)
        {
            // A node that joins later waits until a leader adds it.
            _queryEmptyAt = Instant.Never;
            return;
        }

        if (_now < _queryEmptyAt)
        {
            return;
        }

        _queryEmptyAt = _now.PlusMs(_options.HeartbeatMs);
        foreach (var voter in _admission.Others)
        {
            Send(voter, new EmptyRequest(Term), default);
        }
    }

    /// <summary>Tells a replica which data directory is stored for it here, and whether this replica has state.</summary>
    private void OnEmptyRequest(NodeId from, Incarnation incarnation, EmptyRequest request)
    {
        TellIfRemoved(from, incarnation, LogIndex.Zero, Term.Zero);
        var (empty, stored) = _admission.Answer(from, incarnation);
        if (MemberIncarnation(from) is { IsNone: false } named && named != incarnation)
        {
            // The data directory was replaced after the first contact.
            Send(from, new EmptyReply(Term, Empty: false, Begun: false, named), PendingHardState);
        }
        else if (!stored.IsNone)
        {
            // A directory that joined later has not met the requester's earlier directories, so it can't vouch for an empty requester.
            var cannotVouch = _admission.JoinedLater && request.Term == Term.Zero;
            var begun = !IsEmpty && !cannotVouch;
            Send(from, new EmptyReply(Term, empty, begun, stored) { Promise = PromiseOf(from) }, PendingHardState);
        }
        else
        {
            // The requester was added later, perhaps by entries that have not arrived here, and has restarted. It learns what it had
            // promised, but nothing that could admit it.
            Send(from, new EmptyReply(Term, Empty: false, Begun: false, incarnation) { Promise = PromiseOf(from) }, PendingHardState);
        }
    }

    private void OnEmptyReply(NodeId from, EmptyReply reply, bool isKnown)
    {
        // A replica that has state, but is not admitted, was expelled earlier. It is admitted again once all others say that they have
        // stored its incarnation. For such a replica, replies from incarnations that it does not know do not count.
        var bothAreEmpty = reply.Empty && IsEmpty;
        var trustsSender = IsEmpty || (isKnown && !LacksRecovery);
        var isAdmittedNow = _admission.Answered(from, bothAreEmpty, begun: reply.Begun && trustsSender, reply.Stored);
        if (isAdmittedNow)
        {
            MarkIdentityDirty();
            _electionDeadline = _leadsFirst
                ? _now
                : _now.PlusMs(ElectionTimeoutMs / 2.0 + RandomMs(ElectionTimeoutMs));
        }
    }
}
