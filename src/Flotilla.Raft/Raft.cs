using Flotilla.Primitives;
using Flotilla.Raft.Identity;
using Flotilla.Raft.Membership;
using Flotilla.Raft.Snapshots;

namespace Flotilla.Raft;

/// <summary>
/// One replica of one Raft group as a deterministic state machine: every input is a method that takes the time, and every output is an
/// <see cref="Effect"/> for the <i>host</i>, the code that does the I/O. Not thread-safe: one event loop owns it.
/// <para>An <i>incarnation</i> is the random id of a node's data directory, so a wiped node has a new one. A replica may vote and
/// acknowledge only once it is <i>admitted</i>, which rules out that it has forgotten earlier votes. A <i>persist</i> is a numbered write
/// to the disk.</para>
/// </summary>
/// <remarks>
/// <para>Source: Ongaro and Ousterhout, "In search of an understandable consensus algorithm" (the paper), figure 2; and
/// Ongaro's dissertation for PreVote (9.6), CheckQuorum (6.2), leadership transfer (3.10) and reads (6.4).</para>
/// <para>Invariants (the paper, figure 3):</para>
/// <list type="number">
/// <item><b>Election Safety:</b> a term has at most one leader.</item>
/// <item><b>Leader Append-Only:</b> a leader never overwrites or deletes entries in its log.</item>
/// <item><b>Log Matching:</b> if two logs have an entry with the same index and term, they are equal up to that entry.</item>
/// <item><b>Leader Completeness:</b> a committed entry is in the log of every later leader.</item>
/// <item><b>State Machine Safety:</b> no two replicas apply different entries at the same index.</item>
/// </list>
/// <para>Three rules ensure them. Votes, terms and entries are durable before they are reported to a peer (<see cref="Effect.Send"/>
/// names the persist that it waits for). A candidate gets a vote only if its log is at least as up-to-date as the voter's. A
/// leader counts replicas only for entries of its own term (5.4.2).</para>
/// <para>docs/internals/raft.md lists the other parts of this class, and maps figure 2 of the paper to the code.</para>
/// </remarks>
public sealed partial class Raft
{
    private readonly NodeId _self;
    private readonly RaftOptions _options;
    private readonly Incarnation _incarnation;
    private readonly Admission _admission;
    private SplitMix64 _random;

    private NodeId _votedFor;
    private Instant _now;

    private readonly List<Effect> _effects = []; // The effects since the last TakeEffects.
    private readonly List<Effect> _taken = []; // The list that TakeEffects returns.
    private LogIndex _announcedCommit; // The "announced" fields hold what the host was last told by an effect.
    private (Role Role, Term Term, NodeId Leader) _announced;

    /// <summary>Starts a replica with the state on its disk.</summary>
    /// <param name="self">This node.</param>
    /// <param name="incarnation">This node's data directory.</param>
    /// <param name="voters">
    /// The initial voters, as genesis names them. A node that is not among them waits until a leader adds it. At the very
    /// first start, the first voter requests votes before the others, unless <see cref="RaftOptions.LowestLeadsFirst"/> is set.
    /// </param>
    /// <param name="options">Times and limits.</param>
    /// <param name="recovered">What the disk holds.</param>
    /// <param name="seed">Seeds the election timeouts.</param>
    /// <param name="now">The time.</param>
    public Raft(
        NodeId self,
        Incarnation incarnation,
        IReadOnlyList<NodeId> voters,
        RaftOptions options,
        RaftRecovery recovered,
        ulong seed,
        Instant now)
    {
        _self = self;
        _options = options;
        _incarnation = incarnation;
        _random = new SplitMix64(seed);
        _now = now;

        Log = new RaftLog(recovered);
        StreamSender = new StreamSender(this, options);
        StreamReceiver = new StreamReceiver(this, options);
        Tombstone = recovered.Tombstone;

        // A replica that was deleted and added again must not fall back behind the term and vote that its tombstone records.
        (Term, _votedFor) = recovered.HardState.Term < Tombstone.Term
            ? (Tombstone.Term, Tombstone.VotedFor)
            : (recovered.HardState.Term, recovered.HardState.VotedFor);
        CommitIndex = LogIndex.Max(LogIndex.Min(recovered.HardState.Commit, Log.LastIndex), Log.Base.Index);
        _persistedCommit = CommitIndex;
        _durableIndex = Log.LastIndex;
        _configurations = new ConfigurationHistory(
            default, voters.Count > 0 ? Configuration.Genesis(voters, options.FirstLevel) : Configuration.None);
        RecoverSnapshot(recovered);
        foreach (var entry in recovered.Configurations)
        {
            if (entry.Index > ConfigurationIndex && entry.Index <= Log.LastIndex)
            {
                Adopt(entry);
            }
        }

        _announcedConfiguration = Configuration;
        _admission = new Admission(
            self,
            incarnation,
            [.. voters.Where(voter => voter != self).Order()],
            voters.Contains(self),
            recovered.Identity)
        {
            JoinedLater = recovered.JoinedLater,
        };
        foreach (var (member, promise) in recovered.Promises)
        {
            _promises[member] = promise;
        }

        IsRolledBack = recovered.IsRolledBack;
        _acceptsRollback = recovered.AcceptsRollback;
        Registers = Tombstone.Registers + recovered.Registers;
        _witnesses = new Witnesses(options);
        BeginCheck();

        // Granted leases are not on the disk, so a restarted replica must assume that it has just granted one (Raft.Lease.cs).
        _startBindsUntil = IsEmpty ? default : now.PlusMs(GrantMs);
        _leadsFirst = IsEmpty && voters.Count > 0 && (options.LowestLeadsFirst ? voters.Min() : voters[0]) == self;
        _announced = (Role.Follower, Term, default);

        // There is no known leader, and a PreVote disturbs nobody. So the first election may come sooner than later ones.
        _electionDeadline = _leadsFirst ? now : now.PlusMs(ElectionTimeoutMs / 2.0 + RandomMs(ElectionTimeoutMs));
        _queryEmptyAt = now;

        // A random start value: a late answer to a question from before a restart must not match a new question (hazard 31).
        _readRequestId = _random.Next();
        Tick(now);
    }

    /// <summary>The role of this replica.</summary>
    public Role Role { get; private set; } = Role.Follower;

    /// <summary>The current term.</summary>
    public Term Term { get; private set; }

    /// <summary>The leader of the current term, or none while unknown.</summary>
    public NodeId Leader { get; private set; }

    /// <summary>The highest index known to be committed.</summary>
    public LogIndex CommitIndex { get; private set; }

    /// <summary>The log: last index, terms, and the entries in memory.</summary>
    public RaftLog Log { get; }

    /// <summary>This replica may vote and acknowledge (<see cref="Admission"/>, <see cref="IsRolledBack"/>).</summary>
    public bool Admitted => _admission.Admitted && !IsRolledBack;

    /// <summary>
    /// Another data directory is the member, because this one was wiped or replaced, or because the group was recovered
    /// without it. It must be added again before it takes part.
    /// </summary>
    public bool MembershipIsTaken => !Admitted && (_admission.MembershipIsTaken || LacksRecovery);

    /// <summary>While this replica is not admitted: the initial voters that have not answered since its start; otherwise empty.</summary>
    public IReadOnlyList<NodeId> Awaited => _admission.Awaited;

    /// <summary>This leader has committed its no-op and is not handing over, so it accepts proposals.</summary>
    public bool AcceptsProposals => Role == Role.Leader && CommitIndex >= _termStart && _transfer is null;

    /// <summary>When <see cref="Tick"/> must be called next, if there is no other input.</summary>
    public Instant NextDeadline
    {
        get
        {
            if (_hasToWake)
            {
                return _now;
            }

            return Instant.Earliest(RoleDeadline, ReadDeadline, CommitHintDeadline, PostponedDeadline, StreamReceiver.Deadline);
        }
    }

    /// <summary>The next timer of this replica's role: for its queries after a start, its heartbeats, or its election.</summary>
    private Instant RoleDeadline
    {
        get
        {
            if (IsRolledBack)
            {
                return Instant.Never;
            }

            if (!Admitted || IsListening)
            {
                return _queryEmptyAt;
            }

            if (Role == Role.Leader)
            {
                return LeaderDeadline;
            }

            return IsQuiet ? Instant.Never : _electionDeadline;
        }
    }

    private bool IsEmpty => Term == Term.Zero && Log.LastIndex == LogIndex.Zero;

    /// <summary>Time has passed. May be called at any time, but after all waiting messages were received.</summary>
    public void Tick(Instant now)
    {
        _now = now;
        WakeIfDue();
        ReceivePostponed();
        if (IsRolledBack)
        {
            // A rolled-back replica does not take part.
        }
        else if (!Admitted)
        {
            QueryWhetherOthersAreEmpty();
        }
        else if (IsListening)
        {
            QueryWhatOthersRemember();
        }
        else if (Role == Role.Leader)
        {
            TickLeader();
        }
        else if (!IsQuiet && now >= _electionDeadline)
        {
            StartPreVote();
        }

        TickReads();
        PersistCommitHint();
    }

    /// <summary>A message has arrived. <paramref name="incarnation"/> is the sender's. Invalid messages are ignored.</summary>
    public void Receive(NodeId from, Incarnation incarnation, Message message, Instant now)
    {
        _now = now;
        var speaker = SpeakerOf(from, message); // The leader, if a follower has only relayed the message.
        if (from == _self || speaker == _self)
        {
            return;
        }

        if (Configuration.IsShutOut(incarnation))
        {
            OnShutOut(from, message);
            return;
        }

        WakeFor(speaker, message);
        CheckForRollback(from, message);
        var known = Recognizes(from, incarnation);
        from = speaker;

        // First, the messages that decide whether this replica or the sender is a member at all.
        switch (message)
        {
            case EmptyRequest request:
                OnEmptyRequest(from, incarnation, request);
                return;
            case EmptyReply reply:
                OnEmptyReply(from, reply, known);
                return;
            case NotMember notice:
                OnNotMember(notice);
                return;
            case AppendEntries append when NamesAnotherDirectory(append, known):
                ExpelSelf(append.Term);
                return;
            case AppendEntries append when NamesWipedDirectory(append):
                _admission.Expel();
                return;
            case AppendEntries append when append.ReceiverIncarnation == _incarnation
                && MayBeAdmitted(from, incarnation, message.Term):
            case InstallSnapshot install when install.ReceiverIncarnation == _incarnation
                && MayBeAdmitted(from, incarnation, message.Term):
                AdmitSelf();
                break;
            case RequestVote request:
                TellIfRemoved(from, incarnation, request.LastLogIndex, request.LastLogTerm);
                break;
        }

        // A replica that may have forgotten its vote takes no part. Replies count only from the right incarnation of a peer, once
        // that is stored durably. Requests and a leader's messages are judged by their term and log, because this log may not yet
        // name the peer's current incarnation. Peers retry, so nothing is lost.
        var isReply = message is RequestVoteReply or AppendEntriesReply or InstallSnapshotReply or GoQuietReply;
        if (!Admitted || (isReply && !known))
        {
            return;
        }

        var countsForMajority = isReply && message is not RequestVoteReply { PreVote: true };
        if (countsForMajority && !IsStoredDurably(from))
        {
            return;
        }

        if (IsListening)
        {
            return; // After a start, the replica takes no part until it has checked that its disk was not rolled back.
        }

        if (known)
        {
            Remember(from, incarnation, message);
        }

        NoteEndOfLease(message);
        if (TryPostpone(from, incarnation, message))
        {
            return; // A lease that this replica has granted forbids voting for the moment.
        }

        if (message.Term > Term && !HandleNewerTerm(from, message))
        {
            return;
        }

        if (LacksRecovery && (message.Term < Term || message is not (AppendEntries or InstallSnapshot)))
        {
            return; // A replica that has missed a recovery listens only to a leader of that recovery (Raft.Recovery.cs).
        }

        if (message.Term < Term)
        {
            AnswerTheOutdated(from, message);
            return;
        }

        switch (message)
        {
            case RequestVote request:
                OnRequestVote(from, request);
                break;
            case RequestVoteReply reply:
                OnRequestVoteReply(from, incarnation, reply);
                break;
            case AppendEntries request:
                OnAppendEntries(from, request);
                break;
            case AppendEntriesReply reply:
                OnAppendEntriesReply(from, reply);
                break;
            case InstallSnapshot request:
                OnInstallSnapshot(from, request);
                break;
            case InstallSnapshotReply reply:
                OnInstallSnapshotReply(from, reply);
                break;
            case TimeoutNow request:
                OnTimeoutNow(request);
                break;
            case GoQuiet request:
                OnGoQuiet(from, incarnation, request);
                break;
            case GoQuietReply reply:
                OnGoQuietReply(from, reply);
                break;
            case ReadIndexRequest request:
                OnReadIndexRequest(from, request, countsForMajority: known && IsStoredDurably(from));
                break;
            case ReadIndexReply reply:
                OnReadIndexReply(reply);
                break;
        }
    }

    /// <summary>
    /// The process of <paramref name="peer"/> has exited: its connection closed and a reconnect was refused (the dead-leader
    /// hint).
    /// </summary>
    /// <remarks>
    /// If the peer was the leader, this replica no longer protects it from other candidates, and starts its own election sooner.
    /// Elections are safe whenever they start, so a wrong hint costs at most one needless election. A lease that this replica has
    /// granted still binds it.
    /// </remarks>
    public void PeerGone(NodeId peer, Instant now)
    {
        _now = now;
        if (peer == Leader && Role == Role.Follower)
        {
            Leader = default;
            IsQuiet = false;
            FailForwardedReads();
            _electionDeadline = now.PlusMs(RandomMs(HintSpreadMs) + AvoidanceDelayMs);
        }
    }

    /// <summary>
    /// The effects since the last call, in order. A persist comes first. The next call reuses the returned list.
    /// </summary>
    public IReadOnlyList<Effect> TakeEffects()
    {
        _taken.Clear();
        InitialCatchUp.NoteProgress(Log, LogIndex.Min(_applied, _durableIndex));
        if (Role == Role.Leader)
        {
            ReadByLease();
            StartReadRound();
            SendAppends();
        }
        else
        {
            ForwardReads();
        }

        StreamSender.Advance(_releasedThrough, _now);
        StreamReceiver.EndIfUseless(_now);
        EmitPersist(_taken);
        _taken.AddRange(_effects);
        if (CommitIndex > _announcedCommit)
        {
            _announcedCommit = CommitIndex;
            _taken.Add(new Effect.Commit(CommitIndex));
        }

        AddReadyReads(_taken);
        if (!ReferenceEquals(_announcedConfiguration, Configuration))
        {
            _announcedConfiguration = Configuration;
            _taken.Add(new Effect.ConfigurationChanged(Configuration));
        }

        if (_announced != (Role, Term, Leader))
        {
            _announced = (Role, Term, Leader);
            _taken.Add(new Effect.RoleChanged(Role, Term, Leader, _stepDownCause));
            _stepDownCause = StepDownCause.None;
        }

        _effects.Clear();
        return _taken;
    }

    /// <summary>Handles a message with a newer term (the paper, 5.1). Returns false if the message is to be ignored completely.</summary>
    private bool HandleNewerTerm(NodeId from, Message message)
    {
        switch (message)
        {
            case RequestVote { PreVote: true }:
            case RequestVoteReply { PreVote: true, Granted: true }:
                // A pre-vote names a term that may never begin, so it changes no term.
                return true;
            case RequestVote { Transfer: false } when LeaderIsAlive:
                // Dissertation, 4.2.3: a server that hears from a live leader ignores vote requests.
                return false;
            default:
                BecomeFollower(message.Term, message is AppendEntries or InstallSnapshot or GoQuiet ? from : default);
                return true;
        }
    }

    /// <summary>Tells a sender with an older term about this one, so that it steps down or retries. Old replies are ignored.</summary>
    private void AnswerTheOutdated(NodeId from, Message message)
    {
        switch (message)
        {
            case AppendEntries append:
                Send(
                    from,
                    new AppendEntriesReply(Term, false, default, default, default, append.PrevLogIndex, append.Round),
                    PendingHardState);
                break;
            case InstallSnapshot install:
                Send(from, new InstallSnapshotReply(Term, install.Snapshot.Id, install.Offset, default), PendingHardState);
                break;
            case RequestVote request:
                Send(
                    from,
                    new RequestVoteReply(Term, request.PreVote, false, _admission.Known) { Promise = PromiseOf(from) },
                    PendingHardState);
                break;
            case ReadIndexRequest request:
                Send(from, new ReadIndexReply(Term, request.Id, false, default), PendingHardState);
                break;
            case GoQuiet request:
                Send(from, new GoQuietReply(Term, request.Question, false), PendingHardState);
                break;
        }
    }

    internal void Emit(Effect effect) => _effects.Add(effect);

    internal void Send(NodeId to, Message message, PersistSequence after) => _effects.Add(new Effect.Send(to, message, after));

    private double RandomMs(double bound) => _random.Below((long)(bound * 1000)) / 1000.0;
}
