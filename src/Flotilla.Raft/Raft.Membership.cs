using Flotilla.Raft.Membership;
using Flotilla.Raft.Progress;

namespace Flotilla.Raft;

/// <content>
/// Membership changes with joint consensus (the paper, section 6; dissertation, 4.3).
/// <para>A <i>joint</i> configuration has two halves: the old voters (C-old) and the new voters (C-new). An <i>incarnation</i> is the
/// random id of a node's data directory, so a wiped node has a new one. A <i>farewell</i> is the period in which the leader still sends the
/// log to a removed member.</para>
/// <list type="number">
/// <item>A configuration is in force as soon as it is appended.</item>
/// <item>Voters change only through a joint configuration, which needs a majority of both halves for each election and commit. So
/// two disjoint majorities can never decide.</item>
/// <item>A change starts only when the previous one is committed, and when this leader has committed an entry of its own term.
/// Otherwise an earlier leader's change that this one has not seen might still commit (hazard 18).</item>
/// <item>When a joint configuration commits, the current leader appends C-new. So a change survives the leader's death at every
/// step. A leader that is not in C-new continues until C-new commits. It does not count itself, accepts no proposals, and then
/// steps down.</item>
/// <item>A new member starts as a learner, and is promoted once it has caught up.</item>
/// <item>A member has an incarnation, and only its votes and acknowledgements count. A replica that may have forgotten something
/// takes part again only when a leader confirms its incarnation (hazard 17). It was added after the removal of the earlier
/// one was committed. So no majority still relies on what an earlier incarnation promised.</item>
/// <item>A removed member learns of its removal from C-new, which the leader sends to it for a while, or from the reply to its
/// next request. It then requests no more votes (hazard 21). Until then PreVote and stickiness keep it harmless.</item>
/// </list>
/// </content>
public sealed partial class Raft
{
    /// <summary>The number of election timeouts for which a removed member still gets the log, so that it learns of its removal.</summary>
    private const int FarewellTimeouts = 10;

    /// <summary>A learner has caught up when it has the newest configuration, and lacks at most this many bytes of the log.</summary>
    private const long CaughtUpBytes = 1 << 20;

    private readonly ConfigurationHistory _configurations;
    private readonly Dictionary<NodeId, Instant> _farewells = []; // Removed members that still get the log, and until when.
    private Configuration? _announcedConfiguration;

    /// <summary>The configuration in force: the newest one in the log, committed or not.</summary>
    public Configuration Configuration => _configurations.Current;

    /// <summary>The index of the entry that made <see cref="Configuration"/>; 0 for the first one.</summary>
    public LogIndex ConfigurationIndex => _configurations.CurrentIndex;

    /// <summary>
    /// The newest configuration that this replica knows to be committed, and the index of its entry; 0 for the first
    /// configuration.
    /// </summary>
    public (LogIndex Index, Configuration Configuration) CommittedConfiguration => _configurations.EntryAt(CommitIndex);

    /// <summary>This replica has learned that it is no member any more, and requests no votes.</summary>
    public bool IsRemoved { get; private set; }

    /// <summary>
    /// Freezes the members. While it is set, this leader appends no entry that changes them, neither on request
    /// (<see cref="ChangeOutcome.HeldBack"/>) nor by itself (<see cref="IsHeldBack"/>). Followers still follow such entries of an
    /// earlier leader. The host sets this before <see cref="TakeEffects"/>. Delayed changes continue with the next heartbeat.
    /// </summary>
    public bool HoldsMembers { get; set; }

    /// <summary>
    /// <see cref="HoldsMembers"/> currently keeps this leader from ending a joint configuration, promoting a learner, or marking members
    /// that differ. A joint configuration needs majorities of both halves until it ends. This reduces availability, but not safety.
    /// </summary>
    public bool IsHeldBack =>
        HoldsMembers && Role == Role.Leader && ((Configuration.IsJoint && MayAdvance) || !DueLearner.IsNone || MarksAreDue);

    /// <summary>
    /// The data directory that counts for a member: the one in the configuration or, for an initial member, the one that was met
    /// first. None for other nodes, and for members that were never met.
    /// </summary>
    public Incarnation IncarnationOf(NodeId id) => Configuration.Find(id) switch
    {
        null => default,
        { Incarnation: { IsNone: false } named } => named,
        _ => id == _self ? _incarnation : _admission.Stored(id),
    };

    /// <summary>The configuration after the entry at <paramref name="index"/>, which must be in the log or its base.</summary>
    public Configuration ConfigurationAt(LogIndex index) => _configurations.At(index);

    /// <summary>Adds a learner. The leader promotes it once it has caught up.</summary>
    /// <param name="id">The node.</param>
    /// <param name="incarnation">Its data directory.</param>
    /// <param name="address">Where its peers reach it.</param>
    /// <param name="now">The time.</param>
    public ChangeOutcome AddMember(NodeId id, Incarnation incarnation, string address, Instant now) =>
        AddLearner(id, incarnation, address, now, static added => added);

    private ChangeOutcome AddLearner(
        NodeId id, Incarnation incarnation, string address, Instant now, Func<Configuration, Configuration> alsoChange)
    {
        _now = now;
        var outcome = MayChange();
        if (outcome != ChangeOutcome.Accepted)
        {
            return outcome;
        }

        if (Configuration.Find(id) is { } member)
        {
            return member.Incarnation == incarnation ? ChangeOutcome.AlreadyDone : ChangeOutcome.MembershipIsTaken;
        }

        if (Configuration.IsShutOut(incarnation))
        {
            return ChangeOutcome.ShutOut;
        }

        if (Configuration.Members.Count == Configuration.MaxMembers)
        {
            return ChangeOutcome.TooManyMembers;
        }

        // If replicas have diverged, the new member gets this leader's data, and so also the leader's mark (Raft.Checksums.cs).
        var withLearner = Configuration.Adding(id, incarnation, address).Marking(other => IsMarked(other == id ? _self : other));
        return Change(alsoChange(withLearner));
    }

    /// <summary>Removes a member. This replica can remove itself, and then hands over leadership.</summary>
    public ChangeOutcome RemoveMember(NodeId id, Instant now)
    {
        _now = now;
        var outcome = MayChange();
        if (outcome != ChangeOutcome.Accepted)
        {
            return outcome;
        }

        if (Configuration.Find(id) is not { } member)
        {
            return ChangeOutcome.AlreadyDone;
        }

        if (member.Suffrage == Suffrage.Voter && Configuration.Voters.Count == 1)
        {
            return ChangeOutcome.LastVoter;
        }

        // If replicas have diverged, the removed one may hold the only correct data, so its node must not delete it.
        return Change(Configuration.Removing(id).Keeping(ReplicasDiffer ? [IncarnationOf(id)] : []));
    }

    /// <summary>
    /// Appends a configuration with the data directories of all initial members whom this leader has met, if the current one
    /// lacks some. Initial members have no incarnation in the configuration until the next change. With it, every replica can
    /// tell which directory an earlier entry means, also if another one becomes the member later. No majority changes, so no
    /// joint configuration is needed.
    /// </summary>
    /// <returns>True if an entry was appended. It also means that members may be changed now.</returns>
    public bool NameIncarnations(Instant now)
    {
        _now = now;
        if (HoldsMembers || MayChange() != ChangeOutcome.Accepted || WithKnownIncarnations(Configuration).Equals(Configuration))
        {
            return false;
        }

        AppendConfiguration(Configuration);
        return true;
    }

    /// <summary>
    /// Whether this replica may request votes. A replica whose removal is not known to be committed still may: it can be the only
    /// electable one, because its log is the longest (dissertation, 4.2.2).
    /// </summary>
    private bool MayCampaign => !LacksItsPast && !LacksOwnAddition
        && (Configuration.IsVoter(_self) || (ConfigurationIndex > CommitIndex && _configurations.At(CommitIndex).IsVoter(_self)));

    /// <summary>Accepted if a change of the configuration may start now (invariant 3); otherwise the reason why it may not.</summary>
    private ChangeOutcome MayChange()
    {
        if (Role != Role.Leader)
        {
            return ChangeOutcome.NotLeader;
        }

        if (_transfer is not null || CommitIndex < _termStart)
        {
            return ChangeOutcome.NotReady;
        }

        return Configuration.IsJoint || ConfigurationIndex > CommitIndex ? ChangeOutcome.ChangeUnderWay : ChangeOutcome.Accepted;
    }

    private ChangeOutcome Change(Configuration wished)
    {
        if (HoldsMembers)
        {
            return ChangeOutcome.HeldBack;
        }

        AppendConfiguration(wished);
        return ChangeOutcome.Accepted;
    }

    private void AppendConfiguration(Configuration configuration)
    {
        Invariant.Require(!HoldsMembers, "members that are held stay as they are");
        var bytes = ConfigurationCodec.Encode(WithKnownIncarnations(configuration));
        AppendAsLeader(new Entry(Log.LastIndex.Next, Term, EntryKind.Configuration, bytes));
        SyncFollowers();
        _queryFullFollowersAt = _now;
    }

    private Configuration WithKnownIncarnations(Configuration configuration) => configuration.WithIncarnations(DurableIncarnationOf);

    /// <summary>The data directory that this replica has durably stored for a node; none if there is none.</summary>
    private Incarnation DurableIncarnationOf(NodeId id)
    {
        if (id == _self)
        {
            return _incarnation;
        }

        return IsStoredDurably(id) ? _admission.Stored(id) : default;
    }

    /// <summary>
    /// Whether a member has answered <paramref name="round"/> of <see cref="BeginRound"/>. Always true for this leader itself,
    /// and false if this replica does not lead, or if the member can store none of its entries (<see cref="Agreement.Conflicts"/>).
    /// </summary>
    public bool HasAnswered(NodeId member, ulong round) =>
        Role == Role.Leader
        && (member == _self || (FollowerOf(member) is { Comparison.Agreement: not Agreement.Conflicts } known && known.Round >= round));

    /// <summary>
    /// Whether a majority of the voters has answered <paramref name="round"/> of <see cref="BeginRound"/>; in a joint configuration,
    /// a majority of both halves. If the term is still the same, no later leader committed anything before that round.
    /// </summary>
    public bool IsConfirmed(ulong round) => Role == Role.Leader && ConfirmedBy(Configuration.Voters, round)
        && (!Configuration.IsJoint || ConfirmedBy(Configuration.OldVoters, round));

    /// <summary>If an entry that is being appended holds a configuration, puts that configuration in force.</summary>
    private void Adopt(in Entry entry)
    {
        var configuration = ConfigurationCodec.Decode(entry.Payload.Span);
        Invariant.Require(configuration is not null, "a configuration entry holds a configuration");
        _configurations.Appended(entry.Index, configuration!);
        NoticeMembership();
    }

    /// <summary>A replica that was removed is a member again once the configuration in force lists it.</summary>
    private void NoticeMembership()
    {
        if (Configuration.Find(_self) is not null)
        {
            IsRemoved = false;
        }
    }

    /// <summary>This replica leads, and has committed both the newest configuration and an entry of its own term.</summary>
    private bool MayAdvance => Role == Role.Leader && ConfigurationIndex <= CommitIndex && CommitIndex >= _termStart;

    /// <summary>Acts on a committed configuration: ends a joint one, or steps down if this leader is no member any more.</summary>
    private void AdvanceConfiguration()
    {
        if (!MayAdvance)
        {
            return;
        }

        if (Configuration.IsJoint)
        {
            if (!HoldsMembers)
            {
                AppendConfiguration(Configuration.LeavingJoint());
            }
        }
        else if (!Configuration.IsVoter(_self))
        {
            if (MostUpToDate([]) is { } heir)
            {
                SendTimeoutNow(heir.Id);
            }

            BecomeFollower(Term, default);
        }
    }

    /// <summary>Promotes one learner that has caught up.</summary>
    private void PromoteLearners()
    {
        if (!HoldsMembers && DueLearner is { IsNone: false } learner)
        {
            AppendConfiguration(Configuration.Promoting(learner));
        }
    }

    /// <summary>The first learner that has caught up and may be promoted now; or none.</summary>
    private NodeId DueLearner
    {
        get
        {
            if (Configuration.Learners.Count == 0 || MayChange() != ChangeOutcome.Accepted)
            {
                return default;
            }

            // The sizes of recovered entries are unknown, so the learner needs all of them.
            var enough = Log.LastIndex > Log.Base.Index ? LogIndex.Max(Log.BeforeLast(CaughtUpBytes), Log.RecoveredLast) : Log.LastIndex;
            foreach (var id in Configuration.Learners)
            {
                if (FollowerOf(id) is { Flow: Flow.Replicate } follower
                    && follower.Match >= LogIndex.Max(enough, ConfigurationIndex)
                    && _now.MsSince(follower.LastHeard) < ElectionTimeoutMs
                    && (id != Configuration.Copy || IsCopyReady(follower)))
                {
                    return id;
                }
            }

            return default;
        }
    }

    /// <summary>Updates the list of followers after a change of the configuration. Removed members stay in it for a while.</summary>
    private void SyncFollowers()
    {
        foreach (var member in Configuration.Members)
        {
            var wasRemoved = _farewells.Remove(member.Id);
            if (wasRemoved)
            {
                // The acknowledgements of the removed member do not count for the new one.
                _followers.RemoveAll(follower => follower.Id == member.Id);
            }

            if (member.Id != _self && FollowerOf(member.Id) is null)
            {
                _followers.Add(new Follower(member.Id, Log.LastIndex.Next, _now));
            }
        }

        foreach (var follower in _followers)
        {
            if (Configuration.Find(follower.Id) is null)
            {
                _farewells.TryAdd(follower.Id, _now.PlusMs(FarewellTimeouts * ElectionTimeoutMs));
            }
        }
    }

    private void EndFarewells()
    {
        if (_farewells.Count == 0)
        {
            return;
        }

        foreach (var follower in _followers.FindAll(f => _farewells.ContainsKey(f.Id)))
        {
            var holdsCommittedRemoval = follower.Match >= ConfigurationIndex && CommitIndex >= ConfigurationIndex;
            if (holdsCommittedRemoval)
            {
                // This last heartbeat tells the follower that the configuration is committed.
                SendHeartbeat(follower);
            }

            if (holdsCommittedRemoval || _now >= _farewells[follower.Id])
            {
                _farewells.Remove(follower.Id);
                _followers.Remove(follower);
            }
        }
    }

    /// <summary>
    /// Tells a sender that it is no member any more, if it requests votes or asks whether others are empty. The sender may lack
    /// the entry that removed it, or may not know that this entry is committed. The leader says so only once, and that message
    /// may be lost.
    /// <para>A sender gets no notice if the group may still need it to elect a leader, because its log is the longest
    /// (<see cref="MayCampaign"/>). It is not needed if its log is no more up-to-date (the paper, 5.4.1) than the last committed
    /// entry here:</para>
    /// <list type="number">
    /// <item>All committed entries in its log are committed here too. Otherwise a later leader would have had them before it
    /// wrote the last committed entry here (Leader Completeness).</item>
    /// <item>So a majority of the other voters holds as much, and can elect one of them.</item>
    /// <item>No committed entry in its log adds it again, because there is none here.</item>
    /// </list>
    /// <para>A sender whose log goes beyond this replica's commit index may know more. A replica that has committed as much will
    /// tell it. The notice only stops vote requests. Votes are granted as before, so the safety of elections does not depend on
    /// it.</para>
    /// </summary>
    private void TellIfRemoved(NodeId from, Incarnation incarnation, LogIndex lastLogIndex, Term lastLogTerm)
    {
        var committed = _configurations.At(CommitIndex);
        var committedTerm = Log.TermAt(CommitIndex) ?? Log.Base.Term;
        var isNotNeeded = lastLogTerm < committedTerm || (lastLogTerm == committedTerm && lastLogIndex <= CommitIndex);
        var isChangeCommitted = ConfigurationIndex > LogIndex.Zero && ConfigurationIndex <= CommitIndex;
        var isMember = committed.Find(from) is { } member && (member.Incarnation.IsNone || member.Incarnation == incarnation);
        if (isChangeCommitted && isNotNeeded && !isMember)
        {
            Send(from, new NotMember(Term, ConfigurationIndex), default);
        }
    }

    // Stops this replica from requesting votes, if the notice of its removal is credible. An uncommitted configuration in this log that is
    // older than the sender's term does not contradict the notice, because that configuration may have been replaced. If the notice is
    // wrong, the leader's next message admits this replica again (AdmitSelf).
    private void OnNotMember(NotMember notice)
    {
        if (IsListening && !IsEmpty)
        {
            // This may be the reply to a question after a start (Raft.Promises.cs), which does not consider this replica's log.
            // When the replica requests votes, it gets the notice again.
            return;
        }

        // The notice confirms this replica's own configuration if that has the same index and lacks this replica.
        var isConfirmed = notice.ConfigurationIndex == ConfigurationIndex && Configuration.Find(_self) is null;
        var mayHaveBeenReplaced = ConfigurationIndex > CommitIndex && Log.LastTerm < notice.Term;
        var isCredible = isConfirmed || notice.ConfigurationIndex > ConfigurationIndex || mayHaveBeenReplaced;
        if (Role != Role.Leader && isCredible)
        {
            IsRemoved = true;
            if (Role != Role.Follower)
            {
                BecomeFollower(Term, default);
            }
        }
    }

    /// <summary>
    /// The highest index that a majority has reached; in a joint configuration, that a majority of each half has reached.
    /// </summary>
    private LogIndex ReachedByMajorities()
    {
        var reached = ReachedBy(Configuration.Voters);
        return Configuration.IsJoint ? LogIndex.Min(reached, ReachedBy(Configuration.OldVoters)) : reached;
    }

    private LogIndex ReachedBy(IReadOnlyList<NodeId> voters)
    {
        Span<LogIndex> matches = stackalloc LogIndex[voters.Count];
        for (var i = 0; i < matches.Length; i++)
        {
            matches[i] = voters[i] == _self ? _durableIndex : FollowerOf(voters[i])?.Match ?? LogIndex.Zero;
        }

        return Quorum.Majority.Reached(matches);
    }

    /// <summary>
    /// When this leader last heard from a majority of <paramref name="voters"/> in this term. The leader counts itself if it is one of
    /// them, and gives a voter with high event loop lag extra time. Otherwise a leader that needs the slow voter, because another voter is
    /// dead, could not stay in office.
    /// </summary>
    private Instant HeardFrom(IReadOnlyList<NodeId> voters)
    {
        Span<Instant> heard = stackalloc Instant[voters.Count];
        for (var i = 0; i < heard.Length; i++)
        {
            var graceMs = Math.Max(TimeoutFor(LoopLag.Of(voters[i])) - ElectionTimeoutMs, 0);
            heard[i] = voters[i] == _self ? _now : FollowerOf(voters[i])?.LastHeard.PlusMs(graceMs) ?? Instant.LongAgo;
        }

        return Quorum.Majority.Reached(heard);
    }

    private bool ConfirmedBy(IReadOnlyList<NodeId> voters, ulong round)
    {
        var confirmed = 0;
        foreach (var voter in voters)
        {
            if (voter == _self || FollowerOf(voter)?.Round >= round)
            {
                confirmed++;
            }
        }

        return confirmed >= Quorum.Majority.Of(voters.Count);
    }
}
