using Flotilla.Raft.Identity;
using Flotilla.Raft.Membership;

namespace Flotilla.Raft;

/// <content>
/// Detects that this data directory was rolled back, because a machine snapshot was restored or an older copy was put in its
/// place. Such a replica has forgotten votes and entries that others rely on. Its next vote could lose acknowledged writes.
/// <para>An <i>incarnation</i> is the random id of a node's data directory, so a wiped node has a new one. A <i>register record</i> is a
/// disk record of the leaderless modes, whose writes bypass the Raft log. Those modes are called the replica's <i>registers</i>. A
/// <i>witness</i> is a peer that remembers a report.</para>
/// <para>Each replica remembers what the others have reported as durable (<see cref="Promise"/>), and repeats it to them: in the
/// requests and replies of elections, in heartbeats, and in a leader's first entries. A replica that holds less than that was
/// rolled back.</para>
/// <para>Invariants:</para>
/// <para>1. <b>Reported state is durable.</b> Terms, votes and acknowledgements wait for the disk (docs/internals/raft.md has the table). A
/// leader reports about itself only what its own disk has acknowledged.</para>
/// <para>2. <b>Reported state stays valid.</b> A term never decreases, and a committed entry is never replaced. Only a leader of
/// a newer term replaces an acknowledged entry, and the replica is then in that term. So an index counts only in a message whose
/// term is not older than the replica's. A log that lost uncommitted entries to a new leader is never suspected, however late
/// messages arrive.</para>
/// <para>3. <b>A replica that holds less was rolled back.</b> This follows from 1 and 2. The comparison needs no memory of the
/// replica itself. So it also detects a virtual machine that continues from a snapshot of its memory.</para>
/// <para>4. <b>No replica is repaired before the check.</b> A leader never resends what was acknowledged in its term, and its
/// first entries to a member carry what it remembers. So the gap still exists when the replica compares.</para>
/// <para>5. <b>No replica takes part before the check.</b> After a start a replica asks all voters. While it waits for one, it does not
/// vote, campaign, change its term or answer a leader, which may be deposed by a vote that it has forgotten. Its registers wait too: they
/// must not count towards a majority, and new records would hide the missing ones. A dead node must not stop the others, so the wait for
/// a voter also ends if the host finds it absent, or if it was asked for long enough (<see cref="Witnesses"/>). A replica that has heard
/// neither a majority nor a leader waits again for a voter that appears later.</para>
/// <para>6. <b>A rolled-back replica does not take part.</b> It behaves like one that was never admitted, also after a restart
/// (<see cref="RaftRecovery.IsRolledBack"/>). A new data directory must become the member instead.</para>
/// <para>Not detected: state that no answering replica remembers, because all that knew it are gone or were rolled back too. Nor a
/// gap of one or two register records, if the milestones of a changing epoch fill it during the check.</para>
/// <para>Detected too late: state whose witness is down, partitioned or frozen during the wait of invariant 5.</para>
/// </content>
public sealed partial class Raft
{
    private readonly SortedDictionary<NodeId, Promise> _promises = [];
    private readonly Witnesses _witnesses;
    private readonly bool _acceptsRollback;

    /// <summary>This data directory was rolled back, so the replica does not take part.</summary>
    public bool IsRolledBack { get; private set; }

    /// <summary>The proof of the rollback; null if there was none, or if it was detected elsewhere or before the last start.</summary>
    public Rollback? Rollback { get; private set; }

    /// <summary>
    /// What members have reported to this replica. The host keeps it for the next start (<see cref="RaftRecovery.Promises"/>).
    /// Without it, only the detection of rollbacks suffers.
    /// </summary>
    public IReadOnlyList<KnownPromise> Promises
    {
        get
        {
            KeepAcknowledgements();
            return [.. _promises.Select(static known => new KnownPromise(known.Key, known.Value))];
        }
    }

    /// <summary>
    /// The number of the last durable register record here; 0 if there never was one. Register records have no index. As with
    /// committed entries (invariant 2), the numbers of durable records only grow.
    /// </summary>
    public ulong Registers { get; private set; }

    /// <summary>
    /// Register records are durable up to <paramref name="number"/>. The other replicas must learn this, so a quiet replica
    /// wakes.
    /// </summary>
    public void RegistersPersisted(ulong number)
    {
        Registers = number;
        _hasToWake = true;
    }

    /// <summary>This replica waits for a voter to say what it remembers, and takes no part meanwhile.</summary>
    public bool IsListening => _witnesses.AreAwaited && Admitted;

    /// <summary>The voters whose answers this replica is waiting for in the rollback check after its start.</summary>
    public IReadOnlyList<NodeId> AwaitedWitnesses => IsListening ? [.. _witnesses.Awaited] : [];

    /// <summary>The rollback check has ended permanently, so <see cref="NotePresence"/> has no effect any more.</summary>
    public bool IsChecked => _witnesses.Unheard.Count == 0;

    /// <summary>
    /// The host has found out whether a node's process runs. If its messages need a connection, it reports <see cref="Presence.Unknown"/>
    /// for each node before the first tick. Otherwise each voter has <see cref="RaftOptions.ListenMs"/> to answer.
    /// </summary>
    public void NotePresence(NodeId node, Presence presence, Instant now)
    {
        _now = now;
        if (Role == Role.Candidate || !Leader.IsNone)
        {
            EndCheck();
        }

        var isAnswerNeeded = _witnesses.Note(node, presence);
        if (isAnswerNeeded && presence == Presence.Present)
        {
            _queryEmptyAt = now;
        }
    }

    /// <summary>
    /// Ends the rollback check, so the replica never waits for a voter again. No effect while it is still waiting for one.
    /// </summary>
    public void EndCheck() => _witnesses.End();

    /// <summary>The rollback of this data directory was detected elsewhere, for example by another shard.</summary>
    public void WasRolledBack(Instant now)
    {
        _now = now;
        if (!_acceptsRollback)
        {
            StepAside();
        }
    }

    /// <summary>Compares what the sender remembers of this replica with the replica's state, and reacts if that state is older.</summary>
    private void CheckForRollback(NodeId from, Message message)
    {
        // A node without a replica of this group remembers nothing, and says so with a notice that has no term.
        var answersTheCheck = message is EmptyReply or NotMember { Term.Value: 0 };
        if (answersTheCheck || message.Promise.Incarnation == _incarnation)
        {
            _witnesses.Heard(from);
        }

        var promise = message.Promise;
        if (promise.Incarnation != _incarnation || IsRolledBack || Holds(promise, message.Term))
        {
            return;
        }

        if (!_acceptsRollback)
        {
            Rollback = new Rollback(from, promise, Term, Log.LastIndex, Registers);
            StepAside();
            return;
        }

        // An operator has accepted the rollback. Remembering the promise keeps it accepted after the next start.
        Remember(_self, promise);

        // The replica may have voted in that term, so it must not vote there again: it records a vote for itself and does not
        // campaign. A leader also never resends entries that were acknowledged in its term, so a leader of a newer term is
        // needed.
        var lostAcknowledgedEntries = promise.Index > Log.LastIndex && message.Term >= promise.Term;
        var termWithoutVote = lostAcknowledgedEntries ? message.Term.Next : promise.Term;
        if (termWithoutVote > Term)
        {
            BecomeFollower(termWithoutVote, default);
            _votedFor = _self;
        }
    }

    /// <summary>
    /// Whether this replica still holds what it promised, or an operator has accepted the loss. <paramref name="term"/> is the
    /// term of the message with the promise.
    /// </summary>
    private bool Holds(Promise promise, Term term)
    {
        var accepted = _promises.GetValueOrDefault(_self); // The loss that an operator has accepted, if any.
        var holdsTerm = promise.Term <= Term;
        var holdsEntries = promise.Index <= LogIndex.Max(Log.LastIndex, accepted.Index) || promise.Index <= Tombstone.Index;
        var isIndexOutdated = term < Term; // Invariant 2: a newer leader may have replaced those entries.
        var holdsRegisters = promise.Registers <= Math.Max(Registers, accepted.Registers);
        return holdsTerm && (holdsEntries || isIndexOutdated) && holdsRegisters;
    }

    private void StepAside()
    {
        if (!IsRolledBack)
        {
            IsRolledBack = true;
            BecomeFollower(Term, default);
        }
    }

    /// <summary>Remembers what a member reports as durable with a message.</summary>
    private void Remember(NodeId from, Incarnation incarnation, Message message)
    {
        if (message
            is AppendEntries { Leader.IsNone: true }
            or InstallSnapshot
            or GoQuiet
            or RequestVote { PreVote: false }
            or RequestVoteReply { PreVote: false }
            or AppendEntriesReply
            or InstallSnapshotReply
            or GoQuietReply)
        {
            Remember(
                from,
                new Promise(incarnation, message.Term, message is AppendEntries append ? append.Held : default, message.Registers));
        }
    }

    private void Remember(NodeId member, Promise promise) =>
        _promises[member] = _promises.TryGetValue(member, out var known) ? known.With(promise) : promise;

    /// <summary>Keeps the acknowledgements of followers for committed entries, which stay valid after this leader's term.</summary>
    private void KeepAcknowledgements()
    {
        foreach (var follower in _followers)
        {
            if (_promises.TryGetValue(follower.Id, out var known))
            {
                _promises[follower.Id] = known with { Index = LogIndex.Max(known.Index, LogIndex.Min(follower.Match, CommitIndex)) };
            }
        }
    }

    /// <summary>What this replica remembers of a member, to be repeated to it.</summary>
    private Promise PromiseOf(NodeId member)
    {
        if (!_promises.TryGetValue(member, out var known))
        {
            return default;
        }

        return FollowerOf(member) is { } follower ? known with { Index = LogIndex.Max(known.Index, follower.Match) } : known;
    }

    /// <summary>The highest committed index that is durable on this leader's own disk.</summary>
    private LogIndex Held => LogIndex.Min(_durableIndex, CommitIndex);

    // A learner runs the check too, because it may have become a voter in entries that it has lost.
    private void BeginCheck()
    {
        if (Admitted && !IsEmpty)
        {
            var voters = Configuration.Members
                .Where(member => member.Suffrage != Suffrage.Learner && member.Id != _self)
                .Select(static member => member.Id);
            _witnesses.Begin(voters.Concat(SearchesForLost ? Configuration.Lost : []), _now);
        }
    }

    private void QueryWhatOthersRemember()
    {
        if (_now >= _queryEmptyAt)
        {
            _queryEmptyAt = _now.PlusMs(Witnesses.QueryIntervalMs);
            _witnesses.Count(_now);
            foreach (var voter in _witnesses.Awaited)
            {
                Send(voter, new EmptyRequest(Term), default);
            }
        }
    }
}
