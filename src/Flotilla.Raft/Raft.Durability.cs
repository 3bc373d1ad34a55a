namespace Flotilla.Raft;

/// <content>
/// Writes Raft's state to the disk, and holds back messages until the state that they report is durable. All changes between two calls of
/// <see cref="TakeEffects"/> form one numbered write, a <i>persist</i>, and a message that depends on them names that number. The disk
/// acknowledges numbers, not log indexes. An entry may be overwritten while its first version is still being written, and an index could
/// not tell the two apart (hazard 6).
/// <para>The <i>commit hint</i> is the commit index on the disk. It may lag, and only speeds up a restart. The <i>identity</i> records
/// whether this replica may vote, and which data directory it accepts for each peer (<c>Identity/Admission.cs</c>).</para>
/// </content>
public sealed partial class Raft
{
    private const double CommitHintMs = 1000;

    /// <summary>The bytes at the end of the log that every replica keeps in memory, for followers that lag after an election.</summary>
    private const int BytesForNextTerm = 128 << 10;

    private readonly List<PersistUnderWay> _underWay = [];
    private readonly SortedDictionary<NodeId, ulong> _persistOfPeer = []; // For each peer, the persist that stores its data directory's id.
    private List<Entry> _unpersisted = [];
    private ulong _sequence; // The number of the last persist that was given to the host.
    private ulong _durableSequence;
    private ulong _hardStateSequence; // The last persist that changed the term, the vote or the identity, or reset the log.
    private bool _hardStateDirty;
    private bool _identityDirty;
    private bool _commitHintDue;
    private LogIndex _durableIndex;
    private LogIndex _persistedCommit;
    private Instant _commitHintAt = Instant.Never;

    private record struct PersistUnderWay(ulong Sequence, LogIndex LastIndex, Instant Since);

    /// <summary>
    /// The persist with this replica's newest term, vote and identity, or 0 if they are durable. Every message that promises
    /// something waits for it.
    /// </summary>
    internal PersistSequence PendingHardState
    {
        get
        {
            if (HasUnwrittenHardState)
            {
                return new(_sequence + 1);
            }

            return new(_hardStateSequence > _durableSequence ? _hardStateSequence : 0);
        }
    }

    /// <summary>The term, the vote or the identity has changed, or the log was reset, and no persist contains that change yet.</summary>
    private bool HasUnwrittenHardState => _hardStateDirty || _identityDirty || _resetTo is not null;

    private Instant CommitHintDeadline => _commitHintDue ? _now : _commitHintAt;

    /// <summary>When the oldest unacknowledged persist was given to the disk; <see cref="Instant.Never"/> if there is none.</summary>
    private Instant OldestPersistSince => _underWay.Count > 0 ? _underWay[0].Since : Instant.Never;

    /// <summary>The number of persists with entries that the disk has not acknowledged.</summary>
    public int PersistsUnderWay => _underWay.Count;

    private bool DiskIsStalled => _underWay.Count > 0 && _now.MsSince(OldestPersistSince) > _options.DiskStallMs;

    /// <summary>Every persist up to <paramref name="sequence"/> is durable.</summary>
    public void Persisted(PersistSequence sequence, Instant now)
    {
        _now = now;
        Invariant.Require(sequence.Value <= _sequence, "the disk acknowledges only what it was given");
        _durableSequence = Math.Max(_durableSequence, sequence.Value);
        var done = 0;
        while (done < _underWay.Count && _underWay[done].Sequence <= sequence.Value)
        {
            _durableIndex = LogIndex.Max(_durableIndex, _underWay[done].LastIndex);
            done++;
        }

        _underWay.RemoveRange(0, done);
        var isOwnVoteDurable = !_hardStateDirty && _hardStateSequence <= _durableSequence;
        if (CountsVotes && isOwnVoteDurable)
        {
            CountOwnVote();
        }
        else if (Role == Role.Leader)
        {
            MaybeCommit();
        }
    }

    /// <summary>The state machine has applied everything up to this index, so older entries may leave memory.</summary>
    public void Applied(LogIndex index)
    {
        _applied = LogIndex.Max(_applied, index);
        var through = LogIndex.Min(index, _durableIndex);
        InitialCatchUp.NoteProgress(Log, through);
        Log.Evict(through, _options.LogCacheBytes);

        // The garbage collector copies entries that stay in memory, so entries that every follower already has are evicted sooner.
        foreach (var follower in _followers)
        {
            through = LogIndex.Min(through, follower.Match);
        }

        Log.Evict(through, BytesForNextTerm);
    }

    /// <summary>The persist after which the log up to <paramref name="index"/>, the term, the vote and the identity are durable.</summary>
    private PersistSequence DurableThrough(LogIndex index)
    {
        if (index <= _durableIndex)
        {
            return PendingHardState;
        }

        var persistOfLastEntry = _unpersisted.Count > 0 ? _sequence + 1 : _sequence;
        return new(Math.Max(PendingHardState.Value, persistOfLastEntry));
    }

    private void AppendToLog(in Entry entry)
    {
        Log.Append(entry);
        _unpersisted.Add(entry);
        if (entry.Kind == EntryKind.Configuration)
        {
            Adopt(entry);
        }
    }

    private void TruncateLog(LogIndex from)
    {
        Invariant.Require(from > CommitIndex, "a committed entry is never replaced");
        Log.TruncateFrom(from);
        _configurations.TruncatedFrom(from);
        var last = from.Previous;
        _durableIndex = LogIndex.Min(_durableIndex, last);
        for (var i = 0; i < _underWay.Count; i++)
        {
            _underWay[i] = _underWay[i] with { LastIndex = LogIndex.Min(_underWay[i].LastIndex, last) };
        }

        _unpersisted.RemoveAll(entry => entry.Index >= from);
    }

    private void MarkIdentityDirty() => _identityDirty = true;

    /// <summary>This replica has learned a peer's data directory at first contact, and stores it with the next persist.</summary>
    private void MarkMet(NodeId peer)
    {
        _persistOfPeer[peer] = _sequence + 1;
        MarkIdentityDirty();
    }

    /// <summary>Whether the incarnation of <paramref name="peer"/> is durable here.</summary>
    private bool IsStoredDurably(NodeId peer) => !_persistOfPeer.TryGetValue(peer, out var sequence) || sequence <= _durableSequence;

    private void EmitPersist(List<Effect> into)
    {
        if (!HasUnwrittenHardState && _unpersisted.Count == 0)
        {
            if (_commitHintDue)
            {
                _commitHintDue = false;
                into.Add(new Effect.Persist(new(++_sequence), TakeHardState(), null, [], MustSync: false));
            }

            return;
        }

        _commitHintDue = false;
        _sequence++;
        var writesHardState = _hardStateDirty || _resetTo is not null || CommitIndex > _persistedCommit;
        HardState? hardState = writesHardState ? TakeHardState() : null;
        var identity = _identityDirty ? _admission.State : null;
        if (HasUnwrittenHardState)
        {
            _hardStateSequence = _sequence;
        }

        _hardStateDirty = _identityDirty = false;
        into.Add(new Effect.Persist(new(_sequence), hardState, identity, _unpersisted, MustSync: true, _resetTo));
        _underWay.Add(new(_sequence, Log.LastIndex, _now));
        _unpersisted = [];
        _resetTo = null;
    }

    private HardState TakeHardState()
    {
        _persistedCommit = CommitIndex;
        _commitHintAt = Instant.Never;
        return new HardState(Term, _votedFor, CommitIndex);
    }

    /// <summary>
    /// An idle replica writes its commit index to the disk from time to time, without a sync. So a restart need not wait for the
    /// leader to tell it.
    /// </summary>
    private void PersistCommitHint()
    {
        if (CommitIndex <= _persistedCommit)
        {
            return;
        }

        if (_commitHintAt == Instant.Never)
        {
            _commitHintAt = _now.PlusMs(CommitHintMs);
        }
        else if (_now >= _commitHintAt)
        {
            _commitHintAt = Instant.Never;
            _commitHintDue = true;
        }
    }
}
