using Flotilla.Raft.Progress;

namespace Flotilla.Raft;

/// <content>
/// Linearizable reads with ReadIndex (dissertation, 6.4), batched.
/// <list type="number">
/// <item>A read gets the leader's commit index from after the read arrived.</item>
/// <item>Before that, a majority must answer a round of heartbeats that began after the read arrived. This confirms that the
/// leader still leads. Only answers to requests of this term count, since a restart begins the rounds anew.</item>
/// <item>The leader must have committed an entry of its own term. Until then its commit index may be too low (hazard 30).</item>
/// <item>One round runs at a time. Reads that arrive meanwhile share the next one.</item>
/// <item>A follower asks the leader for one read index for all its waiting reads. It repeats the request until the reply comes, a
/// new leader appears, or the time runs out (hazard 31).</item>
/// </list>
/// </content>
/// <remarks>
/// <para>If a follower and the leader are a majority, as with three voters, the follower's request also confirms the leader. The
/// reads came before the request, and the request was sent in this leader's term. So the follower had voted in no later term when
/// the reads came, and neither had this leader. So there was no later leader, and this leader knows all entries that were
/// committed by then.</para>
/// <para>A round need not go to all followers, because any majority is enough. The others are asked a little later if an answer
/// is missing.</para>
/// </remarks>
public sealed partial class Raft
{
    /// <summary>How long a round waits for the one follower that was asked first, before it asks all. Milliseconds.</summary>
    private const double QueryAllAfterMs = 3;

    private readonly List<WaitingRead> _waitingReads = []; // Reads that wait for the next round or, at a follower, for the leader.
    private readonly List<WaitingRead> _roundReads = []; // At a leader: the reads of the round in progress.
    private readonly List<(ulong Id, LogIndex Index)> _readyReads = [];
    private readonly List<ulong> _failedReads = [];
    private ulong _round;
    private LogIndex _roundIndex; // The commit index when the round in progress began.
    private ulong _readRequestId; // At a follower: the id of its last ReadIndexRequest.
    private int _forwardedReadCount; // At a follower: how many of the first waiting reads that request covers; 0 without a request.
    private Instant _retryAt = Instant.Never;
    private Instant _queryAllAt = Instant.Never;

    /// <summary>A waiting read. <paramref name="From"/> is none for a read of this replica itself.</summary>
    private readonly record struct WaitingRead(ulong Id, NodeId From, Instant Deadline);

    /// <summary>Whether this replica is a majority by itself, and has committed an entry of its term.</summary>
    public bool LeadsAsOnlyVoter =>
        Role == Role.Leader && CommitIndex >= _termStart && Configuration is { IsJoint: false, Voters: [var voter] } && voter == _self;

    private Instant ReadDeadline
    {
        get
        {
            var next = Instant.Min(_retryAt, _waitingReads.Count > 0 ? _waitingReads[0].Deadline : Instant.Never);
            return _roundReads.Count > 0 ? Instant.Min(Instant.Min(next, _queryAllAt), _roundReads[0].Deadline) : next;
        }
    }

    /// <summary>
    /// Requests a linearizable read index. The result is exactly one <see cref="Effect.ReadReady"/> or
    /// <see cref="Effect.ReadFailed"/>. One id may stand for many waiting reads. Ids are never reused.
    /// The host must read <paramref name="now"/> after all these reads have arrived, because a lease relies on it (<c>Raft.Lease.cs</c>).
    /// </summary>
    public void RequestRead(ulong id, Instant now)
    {
        _now = now;
        // A follower that differs from the leader would answer from other data.
        if (Role != Role.Leader && (Leader.IsNone || WithLeader.Differs))
        {
            _failedReads.Add(id);
            return;
        }

        _waitingReads.Add(new WaitingRead(id, default, now.PlusMs(_options.ReadTimeoutMs)));
    }

    /// <summary>
    /// The read index of a leader that needs no round, because it is the only voter or holds a lease. Null if the host must call
    /// <see cref="RequestRead"/>.
    /// </summary>
    /// <param name="now">A time that the host has read after the read arrived.</param>
    public LogIndex? ReadIndexWithoutRound(Instant now) => LeadsAsOnlyVoter ? CommitIndex : ReadIndexByLease(now);

    /// <summary>Starts a round for all waiting reads, unless one is in progress.</summary>
    private void StartReadRound()
    {
        if (_waitingReads.Count == 0 || _roundReads.Count > 0 || CommitIndex < _termStart)
        {
            return;
        }

        _roundReads.AddRange(_waitingReads);
        _waitingReads.Clear();
        _roundIndex = CommitIndex;
        SendRound(FollowerThatSuffices());
        ConfirmReads();
    }

    /// <summary>The voter that answered last, if it and this leader are a majority; else null.</summary>
    private Follower? FollowerThatSuffices()
    {
        Follower? last = null;
        foreach (var follower in _followers)
        {
            if (MakesMajority(follower.Id) && (last is null || follower.LastHeard > last.LastHeard))
            {
                last = follower;
            }
        }

        return last;
    }

    /// <summary>Whether a voter and this leader are a majority; in a joint configuration, a majority of both halves.</summary>
    private bool MakesMajority(NodeId voter) => MakesMajority(voter, Configuration.Voters)
        && (!Configuration.IsJoint || MakesMajority(voter, Configuration.OldVoters));

    private bool MakesMajority(NodeId voter, IReadOnlyList<NodeId> voters) =>
        (voters.Contains(voter) ? 1 : 0) + (voters.Contains(_self) ? 1 : 0) >= Quorum.Majority.Of(voters.Count);

    /// <summary>
    /// Sends a heartbeat to every member, and returns the number of the round for <see cref="HasAnswered"/>. If this replica does
    /// not lead, nobody ever answers the returned round. The time of the last reply is not enough to prove that a member is
    /// alive, because old replies may still be in a queue. The host checks this before it removes a voter: if the other voters
    /// are dead, a group cannot undo the change.
    /// </summary>
    public ulong BeginRound(Instant now)
    {
        _now = now;
        if (Role != Role.Leader)
        {
            return ulong.MaxValue;
        }

        SendRound();
        return _round;
    }

    /// <summary>Starts a new round. Its replies also confirm reads of the round in progress, which arrived earlier.</summary>
    /// <param name="first">The follower to ask before the others; null to ask all at once.</param>
    private void SendRound(Follower? first = null)
    {
        Wake();
        NoteActivity();
        _round++;
        if (first is not null)
        {
            _queryAllAt = _now.PlusMs(QueryAllAfterMs);
            SendHeartbeat(first);
            return;
        }

        QueryAll();
    }

    private void QueryAll()
    {
        _queryAllAt = Instant.Never;
        foreach (var follower in _followers)
        {
            SendHeartbeat(follower);
        }
    }

    /// <summary>Completes the round if a majority has confirmed it.</summary>
    private void ConfirmReads()
    {
        if (_roundReads.Count == 0)
        {
            return;
        }

        if (!IsConfirmed(_round))
        {
            return;
        }

        Complete(_roundReads, _roundIndex);
    }

    private void Complete(List<WaitingRead> reads, LogIndex index)
    {
        foreach (var read in reads)
        {
            if (read.From.IsNone)
            {
                _readyReads.Add((read.Id, index));
            }
            else
            {
                Send(read.From, new ReadIndexReply(Term, read.Id, true, index), default);
            }
        }

        reads.Clear();
    }

    /// <summary>On a follower: asks the leader for a read index, unless a request is in progress.</summary>
    private void ForwardReads()
    {
        if (_forwardedReadCount > 0 || _waitingReads.Count == 0 || Leader.IsNone)
        {
            return;
        }

        _forwardedReadCount = _waitingReads.Count;
        _readRequestId++;
        QueryLeader();
    }

    private void QueryLeader()
    {
        _retryAt = _now.PlusMs(2 * _options.HeartbeatMs);
        Send(Leader, new ReadIndexRequest(Term, _readRequestId), default);
    }

    private void OnReadIndexRequest(NodeId from, ReadIndexRequest request, bool countsForMajority)
    {
        if (Role != Role.Leader)
        {
            Send(from, new ReadIndexReply(Term, request.Id, false, default), default);
            return;
        }

        // The request itself confirms this leader if its sender and the leader are a majority (see the remarks).
        if (countsForMajority && CommitIndex >= _termStart && MakesMajority(from))
        {
            Send(from, new ReadIndexReply(Term, request.Id, true, CommitIndex), default);
            return;
        }

        // A repeated request is the same as its first copy, which may still wait.
        if (!_waitingReads.Exists(read => read.From == from && read.Id == request.Id)
            && !_roundReads.Exists(read => read.From == from && read.Id == request.Id))
        {
            _waitingReads.Add(new WaitingRead(request.Id, from, _now.PlusMs(_options.ReadTimeoutMs)));
        }
    }

    private void OnReadIndexReply(ReadIndexReply reply)
    {
        if (Role == Role.Leader || _forwardedReadCount == 0 || reply.Id != _readRequestId)
        {
            return;
        }

        if (reply.Ok)
        {
            LeaderCommitted(reply.Index); // Committing now saves the reads from waiting for a heartbeat with this commit index.
        }

        for (var i = 0; i < _forwardedReadCount; i++)
        {
            if (reply.Ok)
            {
                _readyReads.Add((_waitingReads[i].Id, reply.Index));
            }
            else
            {
                _failedReads.Add(_waitingReads[i].Id);
            }
        }

        _waitingReads.RemoveRange(0, _forwardedReadCount);
        _forwardedReadCount = 0;
        _retryAt = Instant.Never;
    }

    private void TickReads()
    {
        DropOverdue(_roundReads);
        if (_roundReads.Count > 0 && _now >= _queryAllAt)
        {
            QueryAll();
        }

        var overdue = DropOverdue(_waitingReads);
        _forwardedReadCount = Math.Max(0, _forwardedReadCount - overdue);
        if (_forwardedReadCount == 0)
        {
            _retryAt = Instant.Never;
        }
        else if (_now >= _retryAt && !Leader.IsNone)
        {
            QueryLeader();
        }
    }

    private int DropOverdue(List<WaitingRead> reads)
    {
        var overdue = 0;
        while (overdue < reads.Count && reads[overdue].Deadline <= _now)
        {
            Fail(reads[overdue]);
            overdue++;
        }

        reads.RemoveRange(0, overdue);
        return overdue;
    }

    private void FailAllReads()
    {
        _roundReads.ForEach(Fail);
        _roundReads.Clear();
        _waitingReads.ForEach(Fail);
        _waitingReads.Clear();
    }

    /// <summary>At a replica that does not lead: fails the reads that wait for the leader, which has changed or is unknown now.</summary>
    private void FailForwardedReads()
    {
        if (Role != Role.Leader)
        {
            FailAllReads();
            _forwardedReadCount = 0;
            _retryAt = Instant.Never;
        }
    }

    private void Fail(WaitingRead read)
    {
        if (read.From.IsNone)
        {
            _failedReads.Add(read.Id);
        }
        else
        {
            Send(read.From, new ReadIndexReply(Term, read.Id, false, default), default);
        }
    }

    private void AddReadyReads(List<Effect> into)
    {
        foreach (var (id, index) in _readyReads)
        {
            into.Add(new Effect.ReadReady(id, index));
        }

        foreach (var id in _failedReads)
        {
            into.Add(new Effect.ReadFailed(id));
        }

        _readyReads.Clear();
        _failedReads.Clear();
    }
}
