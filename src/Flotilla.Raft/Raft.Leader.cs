using Flotilla.Raft.Membership;
using Flotilla.Raft.Progress;

namespace Flotilla.Raft;

/// <content>
/// The leader's side of replication (the paper, 5.3 and 5.4): the no-op at the start of a term, pipelined AppendEntries, fast
/// backtracking, heartbeats and CheckQuorum.
/// <list type="number">
/// <item>The leader counts replicas only for entries of its own term (5.4.2 and figure 8; hazard 1).</item>
/// <item>It writes to its own disk while it sends (dissertation, 10.2.1), and counts itself once that write is durable.</item>
/// </list>
/// </content>
public sealed partial class Raft
{
    private readonly List<Follower> _followers = [];
    private LogIndex _termStart; // The index of this leader's no-op, the first entry of its term.
    private long _uncommittedBytes;
    private Instant _heartbeatAt;
    private Instant _checkQuorumAt;
    private Instant _unansweredSince; // Since when no majority has answered, not counting pauses of this process.
    private StepDownCause _stepDownCause;

    private Instant LeaderDeadline
    {
        get
        {
            if (IsQuiet)
            {
                return Instant.Never;
            }

            var next = Instant.Min(Instant.Min(_heartbeatAt, _checkQuorumAt), ChainDeadline);
            if (_followers.Count > 0 && _underWay.Count > 0 && !DiskIsStalled)
            {
                // Wake just after the moment at which the disk would count as stalled.
                next = Instant.Min(next, OldestPersistSince.PlusMs(_options.DiskStallMs + 1));
            }

            return _transfer is { } transfer ? Instant.Min(next, transfer.Deadline) : next;
        }
    }

    /// <summary>
    /// Appends an entry if this replica leads. After <see cref="ProposeOutcome.Accepted"/> the entry may commit. After any other
    /// result it was certainly not appended.
    /// </summary>
    /// <param name="kind">What the entry is for.</param>
    /// <param name="payload">Its bytes, which must not change any more.</param>
    /// <param name="now">The time.</param>
    /// <param name="index">The index of the entry, in the current <see cref="Term"/>.</param>
    public ProposeOutcome Propose(EntryKind kind, ReadOnlyMemory<byte> payload, Instant now, out LogIndex index)
    {
        _now = now;
        index = default;
        if (Role != Role.Leader)
        {
            return ProposeOutcome.NotLeader;
        }

        // A leader that is not in C-new steps down once C-new is committed, and gets no more messages. It could not learn the
        // fate of an entry after C-new.
        if (_transfer is not null || !Configuration.IsVoter(_self))
        {
            return ProposeOutcome.Transferring;
        }

        if (!HasSpaceToCommit)
        {
            return ProposeOutcome.NoSpace;
        }

        var entry = new Entry(Log.LastIndex.Next, Term, kind, payload);
        if (_uncommittedBytes > 0 && _uncommittedBytes + entry.Cost > _options.MaxUncommittedBytes)
        {
            return ProposeOutcome.Overloaded;
        }

        AppendAsLeader(entry);
        index = entry.Index;
        return ProposeOutcome.Accepted;
    }

    /// <summary>
    /// The entries of an <see cref="Effect.Fetch"/> have been read. They are consecutive from its <c>From</c> on. There may be
    /// fewer than requested, or none if reading failed. Entries that this log no longer holds are ignored.
    /// </summary>
    public void EntriesFetched(NodeId to, IReadOnlyList<Entry> entries, Instant now)
    {
        _now = now;
        if (FollowerOf(to) is not { } follower)
        {
            return;
        }

        follower.Fetching = false;
        if (entries.Count == 0)
        {
            follower.FetchAgainAt = now.PlusMs(_options.HeartbeatMs);
            return;
        }

        if (entries[0].Index != follower.Next || !follower.MaySend(_options, LastForFullDisks))
        {
            return;
        }

        foreach (var entry in entries)
        {
            if (Log.TermAt(entry.Index) != entry.Term)
            {
                return;
            }
        }

        SendEntries(follower, entries);
    }

    private void BecomeLeader()
    {
        Role = Role.Leader;
        Leader = _self;
        _votes.Clear();
        _followers.Clear();
        SyncFollowers();
        _uncommittedBytes = Log.CostAbove(CommitIndex);
        _transfer = null;
        NoteActivity();
        _heartbeatAt = _now.PlusMs(_options.HeartbeatMs);
        RestartCheckQuorum();
        _termStart = Log.LastIndex.Next;
        InitialCatchUp.NoteLeaderCommit(Term, CommitIndex);
        AppendAsLeader(new Entry(_termStart, Term, EntryKind.NoOp, default));
    }

    /// <summary>Ends the leadership. Everything that waits for this leader gets an answer (hazard 7).</summary>
    private void StopLeading()
    {
        KeepAcknowledgements();
        _followers.Clear();
        _farewells.Clear();
        _stepDownCause = _transfer is { BecauseDiskStalls: true } ? StepDownCause.DiskStalls : StepDownCause.None;
        _transfer = null;
        FailAllReads();
    }

    private void StepDown(StepDownCause cause)
    {
        BecomeFollower(Term, default);
        _stepDownCause = cause;
    }

    private void RestartCheckQuorum()
    {
        _unansweredSince = _now;
        _checkQuorumAt = _now.PlusMs(_options.HeartbeatMs);
    }

    /// <summary>
    /// Whether a majority has answered within an election timeout (dissertation, 6.2). If the check itself runs late, the delay does not
    /// count, because the leader's own process was paused and sent no requests during that time.
    /// </summary>
    private bool CheckQuorum()
    {
        var heard = HeardFrom(Configuration.Voters);
        if (Configuration.IsJoint)
        {
            heard = Instant.Min(heard, HeardFrom(Configuration.OldVoters));
        }

        var pausedMs = _now.MsSince(_checkQuorumAt);
        var silenceBegan = Instant.Max(heard, _unansweredSince);
        _unansweredSince = Instant.Min(_now, silenceBegan.PlusMs(pausedMs));
        _checkQuorumAt = _now.PlusMs(_options.HeartbeatMs);
        return _now.MsSince(_unansweredSince) <= ElectionTimeoutMs;
    }

    private void TickLeader()
    {
        if (IsQuiet)
        {
            return;
        }

        if (_now >= _checkQuorumAt && !CheckQuorum())
        {
            StepDown(StepDownCause.NoMajorityAnswers);
            return;
        }

        var stillLeads = TickTransfer();
        if (!stillLeads)
        {
            return;
        }

        QueryBehindRelays();
        if (_now >= _heartbeatAt)
        {
            _heartbeatAt = _now.PlusMs(_options.HeartbeatMs);
            Compact();
            EndFarewells();
            AdvanceConfiguration(); // Also ends a joint configuration that was held back.
            if (Role != Role.Leader)
            {
                return;
            }

            MarkSides(); // Records in the configuration which replicas have diverged, if any.
            PromoteLearners();
            TellTheLost(); // After a recovery, tells the former members that they are shut out.
            var sentGoQuiet = RequestQuiet(); // An idle group asks its followers to stop their timers, instead of sending heartbeats.
            if (sentGoQuiet)
            {
                return;
            }

            foreach (var follower in _followers)
            {
                if (_now.MsSince(follower.LastSent) >= _options.HeartbeatMs / 2.0)
                {
                    SendHeartbeat(follower);
                }
            }
        }
    }

    private void AppendAsLeader(in Entry entry)
    {
        Wake();
        NoteActivity();
        AppendToLog(entry);
        _uncommittedBytes += entry.Cost;
    }

    /// <summary>
    /// Sends each follower the entries that it lacks, as far as its window allows. Members of the chain come first, so that
    /// others can be served by relaying.
    /// </summary>
    private void SendAppends()
    {
        QueryFullFollowers();
        foreach (var link in Chain)
        {
            if (FollowerOf(link) is { } follower)
            {
                SendAppends(follower);
            }
        }

        foreach (var follower in _followers)
        {
            SendAppends(follower);
        }
    }

    private void SendAppends(Follower follower)
    {
        while (follower.Next <= Log.LastIndex
            && follower.Next > Log.Base.Index
            && !follower.Fetching
            && follower.MaySend(_options, LastForFullDisks))
        {
            var entries = new List<Entry>();
            if (Log.TryRead(follower.Next, follower.HasNoSpace ? LastForFullDisks : Log.LastIndex, _options.MaxAppendBytes, entries))
            {
                SendEntries(follower, entries);
            }
            else if (_now < follower.FetchAgainAt)
            {
                break;
            }
            else
            {
                follower.Fetching = true;
                _effects.Add(new Effect.Fetch(follower.Id, follower.Next, Log.FirstInMemory.Previous, _options.MaxAppendBytes));
            }
        }
    }

    private void SendEntries(Follower follower, IReadOnlyList<Entry> entries)
    {
        var previous = entries[0].Index.Previous;
        var bytes = 0;
        foreach (var entry in entries)
        {
            bytes += entry.Cost;
        }

        var route = RouteBehind(follower, entries[^1].Index, bytes);
        var promise = follower.Flow == Flow.Probe ? PromiseOf(follower.Id) : default;
        follower.Sent(entries[^1].Index, bytes, _now, isRelayed: false);
        follower.LastSent = _now;
        Send(
            follower.Id,
            new AppendEntries(Term, previous, Log.TermAt(previous)!.Value, entries, CommitIndex, _round, MemberIncarnation(follower.Id))
            {
                Route = route,
                Met = MetAs(follower.Id),
                Held = Held,
                Registers = Registers,
                Checksum = _checksum,
                Promise = promise
            },
            default);
    }

    private void SendHeartbeat(Follower follower, Instant lease = default)
    {
        follower.LastSent = _now;

        // If the log no longer reaches back to the previous index, the heartbeat names index 0, at which all logs agree.
        var previous = follower.HeartbeatPrevIndex(_options, _now);
        if (previous < Log.Base.Index)
        {
            previous = LogIndex.Zero;
        }

        var term = previous == LogIndex.Zero ? Term.Zero : Log.TermAt(previous)!.Value;
        Send(
            follower.Id,
            new AppendEntries(Term, previous, term, [], CommitIndex, _round, MemberIncarnation(follower.Id))
            {
                Met = MetAs(follower.Id),
                Held = Held,
                Registers = Registers,
                Checksum = _checksum,
                Lease = lease,
                Promise = PromiseOf(follower.Id)
            },
            default);
    }

    private void OnAppendEntriesReply(NodeId from, AppendEntriesReply reply)
    {
        if (FollowerOf(from) is not { } follower)
        {
            return;
        }

        // A rejection that names no conflict answers a request of an earlier term. Its round may come from this replica's previous process,
        // whose round counter was higher, so it confirms nothing (hazard 31).
        var answersThisTerm = reply.Success || reply.ConflictIndex > LogIndex.Zero;
        follower.Heard(answersThisTerm ? reply.Round : 0, _now);
        NoteComparison(follower, reply);
        var matchBefore = follower.Match;
        var isNewRejection = false;
        if (reply.Success)
        {
            Invariant.Require(reply.MatchIndex <= Log.LastIndex, "a follower acknowledges only what its leader sent");
            if (follower.Flow != Flow.Snapshot || reply.MatchIndex >= Log.Base.Index)
            {
                follower.Acknowledged(reply.MatchIndex);
                NoteGrant(follower, reply.Lease);
                MaybeCommit();
                MaybeFinishTransfer(follower);
            }
        }
        else
        {
            isNewRejection = follower.Rejected(reply.RejectedIndex, NextToTry(reply), _now);
        }

        // A follower that has applied the beginning of this log needs no snapshot. If its entries differ, it says so when it is probed,
        // and a snapshot must not replace them first (Raft.Checksums.cs).
        var isDueForSnapshot = follower.Flow != Flow.Snapshot && follower.Next <= Log.Base.Index;
        if (isDueForSnapshot && reply.Checksum.Index >= Log.Base.Index && !follower.Comparison.Differs)
        {
            follower.ProbeFrom(Log.Base.Index.Next);
        }

        if (reply.NoSpace)
        {
            // Another probe is worthwhile only if this reply shows progress.
            follower.NoteDiskFull(mayProbe: isNewRejection || follower.Match > matchBefore);
        }
        else if (follower.HasNoSpace)
        {
            follower.NoteFreeSpace();
        }

        ConfirmReads();
    }

    /// <summary>
    /// Fast backtracking (the paper, end of 5.3): continue after this leader's last entry of the conflicting term. If it has
    /// none, continue at the follower's first entry of that term.
    /// </summary>
    private LogIndex NextToTry(AppendEntriesReply reply)
    {
        if (reply.ConflictTerm == Term.Zero)
        {
            return LogIndex.Max(reply.ConflictIndex, new(1));
        }

        var last = Log.LastAtOrBelow(reply.ConflictTerm, LogIndex.Min(reply.RejectedIndex, Log.LastIndex));
        return last >= reply.ConflictIndex && Log.TermAt(last) == reply.ConflictTerm
            ? last.Next
            : LogIndex.Max(reply.ConflictIndex, new(1));
    }

    /// <summary>
    /// Commits up to the last entry that is durable on a majority, if it is of this term (the paper, 5.4.2). This also commits
    /// all earlier entries.
    /// </summary>
    private void MaybeCommit()
    {
        var reached = ReachedByMajorities();
        if (reached > CommitIndex && Log.TermAt(reached) == Term)
        {
            CommitIndex = reached;
            _uncommittedBytes = Log.CostAbove(CommitIndex);
            AdvanceConfiguration();
        }
    }

    /// <summary>The incarnation that the configuration names for a follower. The follower compares it with its own.</summary>
    internal Incarnation MemberIncarnation(NodeId id) => Configuration.Find(id) is { } member ? member.Incarnation : default;

    /// <summary>
    /// Up to which index this leader's log is durable on a member, which may be this replica (see <see cref="MatchOf"/>).
    /// </summary>
    public LogIndex DurableOn(NodeId member) => member == _self ? _durableIndex : MatchOf(member);

    /// <summary>When a member last answered this leader in this term, or joined; a time long ago for other nodes.</summary>
    public Instant LastHeardOf(NodeId member) =>
        member == _self ? _now : FollowerOf(member)?.LastHeard ?? Instant.LongAgo;

    /// <summary>
    /// Up to which index this leader's log is known to be durable on another voter; 0 if that is unknown, or if this replica does
    /// not lead.
    /// </summary>
    public LogIndex MatchOf(NodeId voter) => FollowerOf(voter)?.Match ?? LogIndex.Zero;

    internal Follower? FollowerOf(NodeId id)
    {
        foreach (var follower in _followers)
        {
            if (follower.Id == id)
            {
                return follower;
            }
        }

        return null;
    }
}

/// <summary>The result of <see cref="Raft.Propose"/>.</summary>
public enum ProposeOutcome
{
    /// <summary>Appended to the leader's log: it may commit.</summary>
    Accepted = 0,

    /// <summary>This replica does not lead.</summary>
    NotLeader = 1,

    /// <summary>The leader is handing over, or will step down because it is no voter any more: retry shortly.</summary>
    Transferring = 2,

    /// <summary>Too many bytes are uncommitted: retry later.</summary>
    Overloaded = 3,

    /// <summary>So many voters have full disks that the entry could not commit.</summary>
    NoSpace = 4,
}
