using Flotilla.Raft.Snapshots;

namespace Flotilla.Raft.Progress;

/// <summary>How a leader replicates to one follower.</summary>
internal enum Flow
{
    /// <summary>The leader does not know yet where the logs diverge, and sends one message at a time.</summary>
    Probe = 0,

    /// <summary>The logs agree up to the match index. Messages are pipelined in a window.</summary>
    Replicate = 1,

    /// <summary>The leader's log no longer holds the entries that the follower needs, so it sends a snapshot.</summary>
    Snapshot = 2,
}

/// <summary>
/// What a leader knows about one follower in its term (Raft paper, figure 2: nextIndex and matchIndex), and the window of unacknowledged
/// messages.
/// <para>In mode chain, one follower may <i>relay</i> the leader's entries to the next. A <i>stream</i> is a snapshot that the leader sends
/// directly from a frozen read view of its state, without writing a file first.</para>
/// </summary>
/// <remarks>
/// Invariants: <c>Match &lt; Next</c>. <c>Match</c> never decreases within a term, because it stands for durable entries of this
/// leader's log.
/// </remarks>
internal sealed class Follower(NodeId id, LogIndex next, Instant now)
{
    private const double MinRelayPauseMs = 1000;
    private const double MaxRelayPauseMs = 64_000;
    private const double MinStreamPauseMs = 250;
    private const double MaxStreamPauseMs = 4000;

    private readonly Queue<SentAppend> _inflight = new();
    private long _inflightBytes;
    private int _inflightRelayed;
    private double _relayPauseMs = MinRelayPauseMs;
    private double _streamPauseMs = MinStreamPauseMs;

    private readonly record struct SentAppend(LogIndex Last, int Bytes, Instant SentAt, bool IsRelayed);

    public NodeId Id { get; } = id;

    public Flow Flow { get; private set; } = Flow.Probe;

    public LogIndex Match { get; private set; }

    public LogIndex Next { get; private set; } = next;

    /// <summary>When the follower last answered in this term (CheckQuorum).</summary>
    public Instant LastHeard { get; private set; } = now;

    /// <summary>When the last message was sent. A busy follower needs no heartbeats.</summary>
    public Instant LastSent { get; set; } = now;

    /// <summary>The newest read round that the follower has confirmed.</summary>
    public ulong Round { get; private set; }

    /// <summary>When the leader requested the newest lease that the follower has granted; default if there is none.</summary>
    public Instant Lease { get; set; }

    /// <summary>
    /// In <see cref="Flow.Probe"/>: a probe was sent and is unanswered. If it is lost, replication continues with the reply to
    /// the next heartbeat, which also works as a probe.
    /// </summary>
    public bool ProbeSent { get; private set; }

    /// <summary>The number of the newest <see cref="GoQuiet"/> request that the follower accepted.</summary>
    public ulong AgreedToBeQuiet { get; set; }

    /// <summary>Entries for this follower are being read back from the disk.</summary>
    public bool Fetching { get; set; }

    /// <summary>After a fetch that returned nothing, the next one starts no earlier than this.</summary>
    public Instant FetchAgainAt { get; set; } = now;

    /// <summary>
    /// The follower last reported a full disk. The leader sends only the entries that it can't do without, and starts no snapshot.
    /// </summary>
    public bool HasNoSpace { get; private set; }

    /// <summary>How the follower's data compare with the leader's. After a conflict it gets heartbeats only.</summary>
    public Comparison Comparison { get; set; }

    /// <summary>The snapshot that is being sent; null except in <see cref="Flow.Snapshot"/>.</summary>
    public StreamTransfer? Transfer { get; private set; }

    /// <summary>After a stream has failed, the next one begins no earlier than this.</summary>
    public Instant StreamAgainAt { get; private set; } = now;

    /// <summary>The follower's progress from an installed snapshot to the end of the log; null unless it is in that phase.</summary>
    public CatchUp? CatchUp { get; set; }

    /// <summary>When <see cref="Match"/> last rose.</summary>
    public Instant LastProgress { get; private set; } = now;

    /// <summary>Until this time, the leader sends entries to this follower directly, and no other follower relays them.</summary>
    public Instant RelayAgainAt { get; private set; } = now;

    /// <summary>The last entry and the send time of the oldest unacknowledged message, if another follower was to relay it.</summary>
    public (LogIndex Last, Instant SentAt)? OldestRelayed =>
        _inflight.TryPeek(out var oldest) && oldest.IsRelayed ? (oldest.Last, oldest.SentAt) : null;

    /// <summary>The last entry of the newest relayed message whose arrival the leader has checked with a heartbeat.</summary>
    public LogIndex RelayCheckedThrough { get; set; }

    /// <summary>Begins to send a snapshot.</summary>
    public void BeginSnapshot(StreamTransfer transfer)
    {
        Flow = Flow.Snapshot;
        Transfer = transfer;
        CatchUp = null;
        ForgetInflight();
    }

    /// <summary>Gives up sending a snapshot.</summary>
    public void EndSnapshot()
    {
        Transfer = null;
        Flow = Flow.Probe;
        ProbeSent = false;
    }

    /// <summary>Gives up a stream that has failed. The pause before the next one doubles with each failure.</summary>
    public void FailStream(Instant now)
    {
        EndSnapshot();
        StreamAgainAt = now.PlusMs(_streamPauseMs);
        _streamPauseMs = Math.Min(2 * _streamPauseMs, MaxStreamPauseMs);
    }

    /// <summary>The follower sent a reply of any kind in this term.</summary>
    public void Heard(ulong round, Instant now)
    {
        LastHeard = now;
        Round = Math.Max(Round, round);
    }

    /// <summary>
    /// The follower's disk is full. It did not store what was sent after <see cref="Match"/>, so the leader resends those entries once
    /// there is free space. With <paramref name="mayProbe"/>, the follower gets what <see cref="MaySend"/> allows; otherwise it gets
    /// heartbeats only. A snapshot transfer that has started continues.
    /// </summary>
    public void NoteDiskFull(bool mayProbe)
    {
        HasNoSpace = true;
        if (Flow == Flow.Replicate)
        {
            Flow = Flow.Probe;
            Next = Match.Next;
            ForgetInflight();
        }

        ProbeSent = !mayProbe; // No entries are sent while a probe counts as unanswered.
    }

    /// <summary>The follower's disk has free space again.</summary>
    public void NoteFreeSpace()
    {
        HasNoSpace = false;
        ProbeSent = false;
    }

    /// <summary>
    /// Whether more entries may be sent now. <paramref name="lastIfFull"/> is the last entry that a follower with a full disk gets.
    /// </summary>
    public bool MaySend(RaftOptions options, LogIndex lastIfFull) => Flow switch
    {
        _ when (HasNoSpace && Next > lastIfFull) || Comparison.Agreement == Agreement.Conflicts => false,
        Flow.Probe => !ProbeSent,
        Flow.Replicate => _inflight.Count < options.MaxInflightAppends && _inflightBytes < options.MaxInflightBytes,
        _ => false,
    };

    /// <summary>Entries through <paramref name="last"/> were sent, by this leader or through another follower.</summary>
    public void Sent(LogIndex last, int bytes, Instant now, bool isRelayed)
    {
        if (Flow == Flow.Probe)
        {
            ProbeSent = true;
            return;
        }

        Next = last.Next;
        _inflight.Enqueue(new SentAppend(last, bytes, now, isRelayed));
        _inflightBytes += bytes;
        _inflightRelayed += isRelayed ? 1 : 0;
    }

    /// <summary>
    /// Whether another follower may relay the entries from <paramref name="next"/> on. This follower must have been sent
    /// everything before them, must answer, and must not be in a pause of relaying.
    /// </summary>
    public bool MayBeFedByOthers(LogIndex next, RaftOptions options, LogIndex termStart, Instant now) =>
        Flow == Flow.Replicate
        && Next == next
        && !Fetching
        && now >= RelayAgainAt
        && now.MsSince(LastHeard) < 2 * options.HeartbeatMs
        && MaySend(options, termStart);

    /// <summary>
    /// The previous index to put into a heartbeat. The follower rejects the heartbeat if its log does not reach that index, which is how
    /// the leader detects lost entries. Entries that the leader sent directly arrive before the heartbeat, so they count at once. Relayed
    /// entries may arrive after it, so they count only once they are overdue.
    /// </summary>
    public LogIndex HeartbeatPrevIndex(RaftOptions options, Instant now)
    {
        if (_inflightRelayed == 0)
        {
            return Next.Previous;
        }

        var oldest = _inflight.Peek();
        var shouldHaveArrived = !oldest.IsRelayed || now.MsSince(oldest.SentAt) >= options.RelayStallMs;
        return shouldHaveArrived ? oldest.Last : Match;
    }

    /// <summary>Everything through <paramref name="match"/> is durable at the follower.</summary>
    public void Acknowledged(LogIndex match)
    {
        if (match > Match)
        {
            LastProgress = LastHeard;
        }

        Match = LogIndex.Max(Match, match);
        Next = LogIndex.Max(Next, Match.Next);
        while (_inflight.TryPeek(out var oldest) && oldest.Last <= Match)
        {
            _inflight.Dequeue();
            _inflightBytes -= oldest.Bytes;
            if (oldest.IsRelayed)
            {
                _inflightRelayed--;
                _relayPauseMs = MinRelayPauseMs;
            }
        }

        if (Flow != Flow.Replicate)
        {
            Flow = Flow.Replicate;
            Transfer = null;
            _streamPauseMs = MinStreamPauseMs;
            Next = Match.Next;
        }

        ProbeSent = false;
    }

    /// <summary>
    /// The follower rejected <paramref name="rejected"/> as the previous index. <paramref name="hint"/> is where to try next.
    /// Returns false if the rejection is outdated.
    /// </summary>
    /// <remarks>
    /// If the missing entries were to be relayed, relaying pauses: for 1 s, and twice as long after each further failure.
    /// </remarks>
    public bool Rejected(LogIndex rejected, LogIndex hint, Instant now)
    {
        var stale = Flow == Flow.Replicate ? rejected <= Match : rejected != Next.Previous;
        if (stale || Flow == Flow.Snapshot)
        {
            return false;
        }

        if (OldestRelayed is not null)
        {
            RelayAgainAt = now.PlusMs(_relayPauseMs);
            _relayPauseMs = Math.Min(2 * _relayPauseMs, MaxRelayPauseMs);
        }

        ProbeFrom(LogIndex.Max(Match.Next, LogIndex.Min(rejected, hint)));
        return true;
    }

    /// <summary>Sends one message at a time, beginning with this entry, until the follower accepts one.</summary>
    public void ProbeFrom(LogIndex next)
    {
        Next = next;
        Flow = Flow.Probe;
        ProbeSent = false;
        ForgetInflight();
    }

    private void ForgetInflight()
    {
        _inflight.Clear();
        _inflightBytes = 0;
        _inflightRelayed = 0;
    }
}
