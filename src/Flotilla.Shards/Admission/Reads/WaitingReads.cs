using System.Runtime.InteropServices;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Topology.Sealing;

namespace Flotilla.Shards.Admission.Reads;

/// <summary>
/// The reads of one replica that have no answer yet. Linearizable reads wait for a read index; all that arrived before
/// a flush share one (dissertation, section 6.4). Stale reads only wait for their turn. Every read is answered exactly
/// once, at its deadline at the latest. All refusals are definite, since a refused read has read nothing. A read that lacks a record waits
/// for the disk, and others overtake it.
/// <para>The <em>log time</em> is the latest timestamp in the log. A <em>flush</em> is one pass of the replica over its inputs.</para>
/// </summary>
/// <remarks>
/// <para>No read shows a record that has expired by this replica's <see cref="LogClock"/>, however far the log time lags after an outage,
/// an election, a pause or a register epoch.</para>
/// <list type="number">
/// <item>A linearizable read calls a record missing only by the log time. So no later read shows it again, whatever the clocks say.
/// If it meets a record that has expired only by the clock, the read is <em>late</em>. Other reads never wait for this.</item>
/// <item>At the leader a late read waits until the log time has reached that expiry. The leader proposes an entry with the time at once.
/// If its log is full, it refuses the read.</item>
/// <item>A follower sends a late read to the leader. So a follower's fast clock neither hides a record nor stops its reads.</item>
/// <item>A read keeps the time of its first try. So it ends, even if records expire all the time.</item>
/// <item>A stale read leaves such records out, as a Redis replica does.</item>
/// </list>
/// </remarks>
internal sealed class WaitingReads(ReplicaContext context, ReadBarrier barrier) : ReplicaPart(context)
{
    // The most concurrent requests for a read index. Later reads share the next one, so under load the batches grow and
    // not the number of rounds.
    private const int MaxRequested = 16;

    private readonly List<Batch> _awaitingIndex = []; // in the order of the requests
    private readonly Stack<Batch> _pool = new();
    private readonly Batch _blockedStale = new(); // Stale reads that wait for the disk.
    private Batch _blocked = new(); // Linearizable reads that wait for the disk or for a lock.
    private Batch _gathered = new(); // Linearizable reads for which no read index was requested yet.
    private Batch _stale = new(); // Stale reads that can be served.
    private Batch _late = new(); // Reads that wait until the log time reaches _lateUntilMs.
    private long _lateUntilMs;
    private bool _hasPostponedWork;
    private bool _hasFetched;

    public StateReader Reader { get; } = new(context);

    /// <summary>Reads without an answer.</summary>
    public int Count { get; private set; }

    /// <summary>How many answered reads were served entirely from memory, and how many had to wait for the disk.</summary>
    public (long Hits, long Misses) Lookups { get; private set; }

    /// <summary>A lower bound for the earliest deadline of the waiting reads.</summary>
    public Instant EarliestDeadline { get; private set; } = Instant.Never;

    /// <summary>
    /// Whether the next flush has work even without new input: postponed reads, or a read index that can be requested now.
    /// </summary>
    public bool More => _hasPostponedWork || (_gathered.Reads.Count > 0 && _awaitingIndex.Count < MaxRequested);

    /// <summary>The earliest log time that a late read waits for; <see cref="long.MaxValue"/> if none does.</summary>
    public long AwaitedTimeMs => _late.Reads.Count > 0 ? _lateUntilMs : long.MaxValue;

    /// <summary>Adds a read.</summary>
    public void Gather(in PendingRead read, bool stale)
    {
        var batch = stale ? _stale : _gathered;
        batch.Reads.Add(read);
        Count++;
        EarliestDeadline = Instant.Min(EarliestDeadline, read.Deadline);
    }

    /// <summary>Whether linearizable reads wait.</summary>
    public bool HasLinearizable =>
        _gathered.Reads.Count > 0 || _awaitingIndex.Count > 0 || _late.Reads.Count > 0 || _blocked.Reads.Count > 0;

    /// <summary>
    /// Returns and removes all linearizable reads, because the log's state is incomplete while an epoch runs. Raft's
    /// later answers about them are ignored.
    /// </summary>
    public void Divert(List<PendingRead> into)
    {
        Divert(_gathered, into);
        _gathered.Clear();
        Divert(_late, into);
        _late.Clear();
        Divert(_blocked, into);
        _blocked.Clear();
        foreach (var batch in _awaitingIndex)
        {
            Divert(batch, into);
            Recycle(batch);
        }

        _awaitingIndex.Clear();
    }

    private void Divert(Batch batch, List<PendingRead> into)
    {
        into.AddRange(batch.Unanswered);
        Count -= batch.Unanswered.Length;
    }

    /// <summary>
    /// Requests a read index for the gathered linearizable reads. It is requested after they arrived, which makes them linearizable.
    /// </summary>
    public void Request()
    {
        if (_gathered.Reads.Count == 0 || _awaitingIndex.Count >= MaxRequested)
        {
            return;
        }

        var batch = _gathered;
        _gathered = _pool.TryPop(out var pooled) ? pooled : new Batch();
        _awaitingIndex.Add(batch);
        barrier.Request(batch.Ticket);
    }

    /// <summary>Refuses the reads for which Raft has just failed to give a read index. Their gateways may retry.</summary>
    public void RefuseFailed()
    {
        if (_awaitingIndex.Find(static candidate => candidate.Ticket.HasFailed) is { } batch)
        {
            foreach (ref readonly var read in batch.Unanswered)
            {
                Refuse(in read, ResultCode.NotLeader);
            }

            _awaitingIndex.Remove(batch);
            Recycle(batch);
        }
    }

    /// <summary>Refuses all linearizable reads. Their gateways ask the leader.</summary>
    public void RefuseLinearizable()
    {
        var diverted = new List<PendingRead>();
        Divert(diverted);
        diverted.ForEach(read => Reply(in read, CommandResult.Of(ResultCode.NotLeader)));
    }

    /// <summary>How many reads wait for a reason.</summary>
    public int CountOf(WaitReason reason) => reason switch
    {
        WaitReason.Read => Count - _blocked.Reads.Count - _blockedStale.Reads.Count - _late.Reads.Count,
        WaitReason.Lock => _blocked.Reads.Count(static read => read.FirstBlockedAt is not null),
        WaitReason.Disk => _blocked.Reads.Count(static read => read.FirstBlockedAt is null) + _blockedStale.Reads.Count,
        WaitReason.Expiry => _late.Reads.Count,
        _ => 0,
    };

    /// <summary>Retries the reads that lacked a record. Called when records have been loaded from disk.</summary>
    public void Fetched()
    {
        _stale.Reads.InsertRange(_stale.Next, _blockedStale.Reads);
        _blockedStale.Clear();
        _hasFetched = true;
    }

    /// <summary>Answers reads from the applied state, up to the limit of one flush.</summary>
    /// <param name="nowMs">This replica's estimate of the present log time.</param>
    public void Serve(long nowMs)
    {
        if (_late.Reads.Count > 0 && MustRetryLate(nowMs))
        {
            ServeAgain(ref _late);
        }

        if (_hasFetched && _blocked.Reads.Count > 0)
        {
            ServeAgain(ref _blocked);
        }

        _hasFetched = false;
        Reader.BeginFlush();
        var lateReadsBefore = _late.Reads.Count;
        if (_stale.Reads.Count > 0 && TryServeAll(_stale, nowMs))
        {
            _stale.Clear();
        }

        ServeBatchesWithAppliedIndex(nowMs);
        if (Count == 0)
        {
            Machine.Store.EmptyRanges.Clear();
        }

        // A new late read needs another flush, in which the leader proposes the entry that advances the log time.
        var hasNewLateReads = _late.Reads.Count > lateReadsBefore;
        var hasRunOutOfBudget = !Reader.HasBudget && Count > 0;
        _hasPostponedWork = hasRunOutOfBudget || hasNewLateReads;
    }

    /// <summary>
    /// Runs commands whose read index is applied, without keeping them. False if one must wait. They use what the last flush has left of
    /// its budget, so these reads can't hold up the event loop for longer than those of a flush.
    /// </summary>
    public bool TryServeAtOnce(RedisRead commands, Instant deadline, long nowMs, out CommandResult result)
    {
        _ = Reader.LoadIntoCpuCache([new PendingRead(default, deadline, default, null) { Commands = commands }]);
        if (Reader.Run(commands, deadline, nowMs, out result).State != ReadState.Answered)
        {
            return false;
        }

        Lookups = (Lookups.Hits + 1, Lookups.Misses);
        return true;
    }

    /// <summary>Answers reads whose deadline has passed.</summary>
    public void Expire()
    {
        if (Now < EarliestDeadline)
        {
            return;
        }

        EarliestDeadline = Instant.Never;
        Expire(_stale);
        Expire(_gathered);
        Expire(_late);
        Expire(_blocked);

        // A read of a large collection may wait for another such read to end. No event announces that, so it is retried now.
        _hasFetched |= _blocked.Reads.Exists(static read => read.Commands is { IsLong: true, LacksTurn: true });
        _hasPostponedWork |= _hasFetched;
        Expire(_blockedStale);
        for (var i = _awaitingIndex.Count - 1; i >= 0; i--)
        {
            var batch = _awaitingIndex[i];
            Expire(batch);
            if (batch.Unanswered.IsEmpty)
            {
                _awaitingIndex.RemoveAt(i);
                Recycle(batch);
            }
        }
    }

    // Late reads are tried again if the log time has reached their expiry, if the clock was set back before that expiry, or if they must be
    // refused now.
    private bool MustRetryLate(long nowMs) => Machine.LogTimeMs >= _lateUntilMs || nowMs < _lateUntilMs || RefusalOfLate() is not null;

    // Only a leader with space in its log can advance the log time.
    private ResultCode? RefusalOfLate()
    {
        if (!Leads)
        {
            return ResultCode.NotLeader;
        }

        return Raft.HasSpaceToCommit ? null : ResultCode.Overloaded;
    }

    // Batches that still have reads afterwards stay in the list, in their order.
    private void ServeBatchesWithAppliedIndex(long nowMs)
    {
        var kept = 0;
        for (var i = 0; i < _awaitingIndex.Count; i++)
        {
            var batch = _awaitingIndex[i];
            if (barrier.IsPassed(batch.Ticket) && TryServeAll(batch, nowMs))
            {
                Recycle(batch);
            }
            else
            {
                _awaitingIndex[kept++] = batch;
            }
        }

        _awaitingIndex.RemoveRange(kept, _awaitingIndex.Count - kept);
    }

    // Puts a batch at the front of those that Serve works on, and replaces it by an empty one.
    private void ServeAgain(ref Batch batch)
    {
        batch.Ticket.Index = LogIndex.Zero; // The read index of these reads is already applied.
        _awaitingIndex.Insert(0, batch);
        batch = _pool.TryPop(out var pooled) ? pooled : new Batch();
    }

    // True if no read is left in the batch.
    private bool TryServeAll(Batch batch, long nowMs)
    {
        var stale = batch == _stale;
        var firstNotLoaded = batch.Next;
        for (; batch.Next < batch.Reads.Count && Reader.HasBudget; batch.Next++)
        {
            if (batch.Next == firstNotLoaded)
            {
                firstNotLoaded += Reader.LoadIntoCpuCache(batch.Unanswered);
            }

            ref readonly var read = ref batch.Unanswered[0];
            var atMs = Math.Min(read.FirstTryMs, nowMs);
            var empty = read.Empty;
            var outcome = Reader.Try(in read, stale, atMs, ref empty);
            if (read.Commands is { IsLong: true, LacksTurn: true })
            {
                EarliestDeadline = Instant.Min(EarliestDeadline, Now.PlusMs(LongReadTurn.RetryMs));
            }

            switch (outcome.State)
            {
                case ReadState.AwaitsTurn:
                    return false;
                case ReadState.Answered:
                    Count--;
                    Lookups = read.HasMissed ? (Lookups.Hits, Lookups.Misses + 1) : (Lookups.Hits + 1, Lookups.Misses);
                    break;
                case ReadState.AwaitsDisk:
                    var blocked = stale ? _blockedStale : _blocked;
                    blocked.Reads.Add(read with { HasMissed = true, Empty = empty });
                    break;
                case ReadState.Locked:
                    _blocked.Reads.Add(read with { FirstBlockedAt = read.FirstBlockedAt ?? LastApplied, Obstacle = outcome.Obstacle });
                    break;
                case ReadState.Late when RefusalOfLate() is { } code:
                    Refuse(in read, code);
                    break;
                case ReadState.Late:
                    _lateUntilMs = Math.Min(AwaitedTimeMs, outcome.UntilMs);
                    _late.Reads.Add(read with { FirstTryMs = atMs });
                    break;
            }
        }

        return batch.Next == batch.Reads.Count;
    }

    private void Expire(Batch batch)
    {
        var kept = 0;
        var unanswered = batch.Unanswered;
        for (var i = 0; i < unanswered.Length; i++)
        {
            if (unanswered[i].Deadline <= Now)
            {
                Count--;
                Reply(in unanswered[i], LateRefusalOf(in unanswered[i], batch));
                continue;
            }

            EarliestDeadline = Instant.Min(EarliestDeadline, unanswered[i].Deadline);
            unanswered[kept++] = unanswered[i];
        }

        batch.Reads.RemoveRange(batch.Next + kept, unanswered.Length - kept);
    }

    // Only a read that still needs something from the leader, or from a majority, lacks a quorum. The others wait for this replica alone.
    private CommandResult LateRefusalOf(in PendingRead read, Batch batch)
    {
        if (read.FirstBlockedAt is not null)
        {
            return CommandResult.Of(ResultCode.Locked);
        }

        var waitsOnlyHere = batch == _stale || batch == _blockedStale || batch == _blocked || batch.Ticket.Index <= Raft.CommitIndex;
        return waitsOnlyHere ? CommandResult.Of(BusyCause.SlowRead) : CommandResult.Of(ResultCode.NoQuorum);
    }

    private void Refuse(in PendingRead read, ResultCode code)
    {
        Count--;
        Reply(in read, CommandResult.Of(code));
    }

    private void Reply(in PendingRead read, CommandResult refusal)
    {
        if (read.Scan is null)
        {
            Output.Replies.Add((read.Id, refusal));
        }
        else
        {
            Output.Pages.Add((read.Id, new ScanPage(refusal.Code, [], false) { Reason = refusal.Reason as Reason.Busy }));
        }
    }

    private void Recycle(Batch batch)
    {
        barrier.Cancel(batch.Ticket);
        batch.Clear();
        if (_pool.Count < MaxRequested)
        {
            _pool.Push(batch);
        }
    }

    private sealed class Batch
    {
        public ReadBarrier.Ticket Ticket { get; } = new();

        public List<PendingRead> Reads { get; } = [];

        /// <summary>The first read without an answer.</summary>
        public int Next { get; set; }

        public Span<PendingRead> Unanswered => CollectionsMarshal.AsSpan(Reads)[Next..];

        public void Clear()
        {
            Next = 0;
            Reads.Clear();
        }
    }
}
