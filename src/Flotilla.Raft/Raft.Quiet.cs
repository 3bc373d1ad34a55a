using Flotilla.Raft.Membership;
using Flotilla.Raft.Progress;
using Flotilla.Raft.Quiet;

namespace Flotilla.Raft;

/// <content>
/// Quiet groups: an idle group sends no heartbeats, and its replicas have no timers. One heartbeat per node replaces those of all
/// quiet groups that the node leads (docs/internals/raft.md, "Quiet groups").
/// <para><b>Going quiet.</b> A leader sends <see cref="GoQuiet"/> instead of a heartbeat once it has been idle for
/// <see cref="RaftOptions.QuietAfterMs"/> and knows that every member holds its whole log. A follower agrees if it has applied
/// that log and has nothing in progress, and is quiet from then on. The leader becomes quiet once all followers have agreed to
/// the same request and it is still idle. Every uncertainty keeps the group awake: a learner, a membership change, a removed
/// member that still gets the log, a snapshot or leadership transfer, a full or slow disk, a slot move, a silent member, or one
/// that differs. If the leader does not become quiet, its next heartbeats wake the followers that agreed.</para>
/// <para><b>Safety.</b> Being quiet changes no term, vote, entry, commit index or read index. It stops three timers: the leader's
/// heartbeats, its CheckQuorum, and the followers' elections. No promise depends on a timer, and elections are safe whenever they
/// start. A deposed leader that does not know it cannot answer requests: a read needs a majority's answer to a round that begins
/// after the read (<c>Raft.Reads.cs</c>), and a write needs a majority. A lease ends by the clock, without a timer, and node
/// heartbeats do not renew it (<c>Raft.Lease.cs</c>).</para>
/// <para><b>Why no group sleeps for ever:</b></para>
/// <list type="number">
/// <item>A quiet follower depends only on the node heartbeats of the loop and the process in which its leader ran when it asked
/// (<see cref="LeaderPulse"/>). If they stop, or if that process was restarted, the host calls <see cref="LeaderIsSilent"/>, and
/// the election timer runs as after missed heartbeats.</item>
/// <item>While these heartbeats continue, the leader's replica exists. If it leads quietly, all is well. If it leads and is
/// awake, it sends heartbeats until each follower answers.</item>
/// <item>If it no longer leads, it is awake. Its election timer makes it request a pre-vote from every voter or, if its disk
/// stalls, tell every voter that there is no leader.</item>
/// <item>Each message except the leader's request wakes its receiver (<see cref="WakeFor"/>), and a follower that another replica
/// woke tells its leader. So once messages arrive, one awake replica without a leader wakes the whole group.</item>
/// </list>
/// <para><b>Duties of the host.</b> While a replica leads quietly here, the host sends a node heartbeat to each member's node at
/// least every third of the election timeout. It comes from the thread that steps the replica, because it proves that this thread
/// is alive. While a replica follows quietly here, the host sends as many to its leader's node. They replace the replies to
/// heartbeats (<see cref="QuorumIsSilent"/>). <see cref="QuietGroups{T}"/> keeps track of this.</para>
/// </content>
public sealed partial class Raft
{
    private LogIndex _applied;
    private Instant _busyAt;
    private Instant _wokeAt = Instant.LongAgo;
    private ulong _quietRequestNumber; // The number of the latest GoQuiet request, which the replies repeat.
    private Instant _quietRequestedAt = Instant.Never;
    private bool _hasToWake;

    /// <summary>This replica has no heartbeats to send and no election timer. Only a leader or a follower is ever quiet.</summary>
    public bool IsQuiet { get; private set; }

    /// <summary>Of a quiet follower: the node heartbeats that replace those of its leader.</summary>
    public Pulse LeaderPulse { get; private set; }

    /// <summary>
    /// The node heartbeats that the host sends for replicas that lead quietly here. None (the default) if the host does not send
    /// and watch heartbeats; then this replica never becomes quiet. Set once, before the first input.
    /// </summary>
    public Pulse Pulse { get; set; }

    /// <summary>
    /// Something is in progress that Raft does not see, so this replica does not become quiet. A quiet replica stays quiet until
    /// that work needs it. The host sets this before <see cref="TakeEffects"/>.
    /// </summary>
    public bool StaysAwake { get; set; }

    /// <summary>This leader has sent <see cref="GoQuiet"/> and waits for the replies.</summary>
    private bool IsRequestingQuiet => _quietRequestedAt != Instant.Never;

    /// <summary>When the leader, or a node heartbeat for it, was last heard by this follower; a time long ago if never.</summary>
    public Instant LastLeaderContact => _lastLeaderContact;

    /// <summary>
    /// A node heartbeat of <see cref="LeaderPulse"/> arrived at the time <paramref name="at"/>. A quiet follower counts it as its
    /// leader's own. The host reports it before it passes a message to a quiet follower, because the follower may have to say
    /// whether its leader is alive.
    /// </summary>
    public void LeaderWasHeard(Instant at)
    {
        if (IsQuiet && Role == Role.Follower)
        {
            _lastLeaderContact = Instant.Max(at, _lastLeaderContact);
        }
    }

    /// <summary>
    /// No heartbeat of <see cref="LeaderPulse"/> arrived for an election timeout, or the process that sent them has exited. A
    /// quiet follower wakes. Its election timer has only the random part of its time left, so a dead leader is replaced as fast
    /// as in a group that was awake.
    /// </summary>
    public void LeaderIsSilent(Instant now)
    {
        _now = now;
        if (IsQuiet && Role == Role.Follower)
        {
            WakeAndTellLeader(default);
            _electionDeadline = now.PlusMs(RandomMs(ElectionTimeoutMs) + AvoidanceDelayMs);
        }
    }

    /// <summary>
    /// For an election timeout no heartbeat arrived from the nodes of a majority of the members. A quiet leader wakes, sends
    /// heartbeats, and steps down if no majority answers (CheckQuorum). Otherwise the next request would be the first to notice
    /// that the leader hears nobody.
    /// </summary>
    public void QuorumIsSilent(Instant now)
    {
        _now = now;
        if (Role == Role.Leader)
        {
            Wake();
        }
    }

    /// <summary>This replica has nothing to do, as far as it can tell alone.</summary>
    private bool IsAtRest => IsQuietAllowed && IsLogSettled && !HasDiskWork && !HasWaitingReads && IsVoterOfStableGroup;

    private bool IsQuietAllowed => !Pulse.IsNone && _options.QuietAfterMs > 0 && !StaysAwake && !HasNoSpace && !_hasToWake;

    /// <summary>The whole log is committed, applied and durable.</summary>
    private bool IsLogSettled => CommitIndex == Log.LastIndex && _applied >= CommitIndex && _durableIndex == Log.LastIndex;

    private bool HasDiskWork => _underWay.Count > 0 || _unpersisted.Count > 0 || HasUnwrittenHardState;

    private bool HasWaitingReads => _waitingReads.Count > 0 || _roundReads.Count > 0;

    private bool IsVoterOfStableGroup => Configuration.IsVoter(_self) && !Configuration.IsJoint && Configuration.Learners.Count == 0;

    private bool MayRequestQuiet =>
        IsAtRest && AcceptsProposals && !SearchesForLost && !ReplicasDiffer && _farewells.Count == 0 && _followers.TrueForAll(IsAtRestToo);

    private bool IsAtRestToo(Follower follower) =>
        follower is { Flow: Flow.Replicate, HasNoSpace: false, Fetching: false } && follower.Match == Log.LastIndex
        && _now.MsSince(follower.LastHeard) < ElectionTimeoutMs;

    /// <summary>Sends <see cref="GoQuiet"/> instead of this tick's heartbeats. Returns false if normal heartbeats are due.</summary>
    private bool RequestQuiet()
    {
        // At least one heartbeat comes between a refused request and the next one. Otherwise a follower that does not know the
        // commit index would refuse for ever.
        if (!MayRequestQuiet || _now.MsSince(_busyAt) < Math.Max(_options.QuietAfterMs, 2 * _options.HeartbeatMs))
        {
            // The heartbeats wake the followers that have agreed, so a late reply must not complete that request.
            _quietRequestedAt = Instant.Never;
            return false;
        }

        if (!IsRequestingQuiet)
        {
            _quietRequestedAt = _now;
            _quietRequestNumber++;
        }
        else if (_now.MsSince(_quietRequestedAt) > ElectionTimeoutMs)
        {
            // A follower is slow, or refuses: retry later.
            NoteActivity();
            return false;
        }

        foreach (var follower in _followers)
        {
            follower.LastSent = _now;
            Send(
                follower.Id,
                new GoQuiet(Term, Log.LastIndex, Pulse.Boot, Pulse.Loop, _quietRequestNumber)
                {
                    Registers = Registers,
                    Checksum = _checksum
                },
                default);
        }

        GoQuietIfAllAgree();
        return true;
    }

    /// <summary>There is something to do, or was just now. Cancels a <see cref="GoQuiet"/> that waits for replies.</summary>
    private void NoteActivity()
    {
        _busyAt = _now;
        _quietRequestedAt = Instant.Never;
    }

    private void OnGoQuiet(NodeId from, Incarnation incarnation, GoQuiet request)
    {
        HearLeader(from);
        InitialCatchUp.NoteLeaderCommit(Term, request.Index);
        CompareWithLeader(request.Checksum);

        // The leader's log ends at the index of the request, and only the leader writes in this term. The logs are equal if the
        // last entry here is also known to be committed, which only the leader can have said.
        var agrees = IsAtRest && request.Index == Log.LastIndex;
        if (agrees)
        {
            BeQuiet();
            LeaderPulse = new Pulse(incarnation, request.Boot, request.Loop);
        }

        Send(
            from,
            new GoQuietReply(Term, request.Question, agrees) { Registers = Registers, Checksum = _checksum, Comparison = WithLeader },
            PendingHardState);
    }

    private void OnGoQuietReply(NodeId from, GoQuietReply reply)
    {
        if (FollowerOf(from) is not { } follower)
        {
            return;
        }

        follower.Heard(0, _now);
        NoteComparison(follower, reply);
        if (!reply.Agrees)
        {
            // The next heartbeats wake the followers that agreed.
            NoteActivity();
        }
        else if (IsRequestingQuiet && reply.Question == _quietRequestNumber)
        {
            follower.AgreedToBeQuiet = reply.Question;
            GoQuietIfAllAgree();
        }
    }

    private void GoQuietIfAllAgree()
    {
        if (MayRequestQuiet && _followers.TrueForAll(follower => follower.AgreedToBeQuiet == _quietRequestNumber))
        {
            BeQuiet();
        }
    }

    private void BeQuiet()
    {
        IsQuiet = true;
        _quietRequestedAt = Instant.Never;

        // Write the commit hint now instead of later, so that no timer remains.
        _commitHintDue |= CommitIndex > _persistedCommit;
        _commitHintAt = Instant.Never;
    }

    /// <summary>Restarts all timers.</summary>
    private void Wake()
    {
        if (!IsQuiet)
        {
            return;
        }

        IsQuiet = false;
        _wokeAt = _now;
        if (Role == Role.Leader)
        {
            NoteActivity();
            _heartbeatAt = _now;
            RestartCheckQuorum();
        }
        else
        {
            RestartElectionTimer();
        }
    }

    /// <summary>Wakes this replica. A follower tells its leader, unless <paramref name="wokenBy"/> is that leader.</summary>
    private void WakeAndTellLeader(NodeId wokenBy)
    {
        Wake();
        if (Role != Role.Leader && !Leader.IsNone && Leader != wokenBy)
        {
            Send(Leader, new GoQuietReply(Term, 0, false) { Registers = Registers }, PendingHardState);
        }
    }

    /// <summary>
    /// Wakes a quiet replica for any message except the leader's request to be quiet, an agreement to it, and a follower's reply
    /// that confirms the whole log.
    /// </summary>
    private void WakeFor(NodeId from, Message message)
    {
        if (!IsQuiet || message is GoQuiet or GoQuietReply { Agrees: true })
        {
            return;
        }

        var confirmsWholeLog = Role == Role.Leader
            && message is AppendEntriesReply { Success: true, NoSpace: false } reply
            && reply.Term == Term
            && reply.MatchIndex == Log.LastIndex;
        if (!confirmsWholeLog)
        {
            WakeAndTellLeader(from);
        }
    }

    /// <summary>Wakes this replica if an earlier input requested that, but could not do it because it carried no time.</summary>
    private void WakeIfDue()
    {
        if (_hasToWake)
        {
            _hasToWake = false;
            if (IsQuiet)
            {
                WakeAndTellLeader(default);
            }
            else
            {
                NoteActivity();
            }
        }
    }

    /// <summary>
    /// Tells all voters that this replica knows no leader and cannot request votes itself. The quiet ones among them then wake.
    /// </summary>
    private void SayThatNobodyLeads()
    {
        foreach (var member in Configuration.Members)
        {
            if (member.Suffrage != Suffrage.Learner && member.Id != _self && !Pulse.IsNone)
            {
                Send(member.Id, new GoQuietReply(Term, 0, false), PendingHardState);
            }
        }
    }
}
