using System.Runtime.InteropServices;
using Flotilla.Raft;
using Flotilla.Shards.Redis;
using Flotilla.Shards.Transactions;

namespace Flotilla.Shards;

/// <summary>
/// The reads of one replica that have no answer yet. Linearizable reads wait for a read index; all that arrived before
/// a flush share one (dissertation, section 6.4). Stale reads only wait for their turn. Every read is answered exactly
/// once, at its deadline at the latest. All refusals are definite, since a refused read has read nothing. A read that lacks a record waits
/// for the disk, and others overtake it.
/// </summary>
/// <remarks>
/// <para>No read shows a record that has expired by this replica's clock, however far the log time lags after an outage, an election,
/// a pause or a register epoch.</para>
/// <list type="number">
/// <item>A linearizable read calls a record missing only by the log time. So no later read shows it again, whatever the clocks say
/// (hazard 8). If it meets a record that has expired only by the clock, the read is <em>late</em>. Other reads never wait for this.</item>
/// <item>At the leader a late read waits until the log time has reached that expiry. The leader enters the time at once. If its log has
/// no room, it refuses the read.</item>
/// <item>A follower sends a late read to the leader. So a follower's fast clock neither hides a record nor stops its reads.</item>
/// <item>A read keeps the time of its first try. So it ends, even if records expire all the time.</item>
/// <item>A stale read leaves such records out, as a Redis replica does.</item>
/// </list>
/// </remarks>
internal sealed class WaitingReads(ReplicaOptions options)
{
    /// <summary>In place of a log time: a read waits for the disk.</summary>
    public const long NotFetched = -1;

    /// <summary>Likewise: it continues in the next flush.</summary>
    public const long NextTurn = -2;

    /// <summary>Likewise: it waits for the end of a <see cref="Part"/>.</summary>
    private const long Locked = -3;

    // The most concurrent requests for a read index. Later reads share the next one, so under load the batches grow and
    // not the number of rounds.
    private const int MaxRequested = 16;

    private const int ReplyOverheadBytes = 128;

    private readonly List<Batch> _requested = []; // in the order of the requests
    private readonly Stack<Batch> _pool = new();
    private readonly Batch _fetchingStale = new();
    private Batch _fetching = new();
    private Batch _gathered = new();
    private Batch _stale = new();
    private Batch _late = new();
    private long _lateUntilMs;
    private ulong _lastId;
    private TransactionAttempt? _obstacle; // of the last scan
    private bool _isDeferred;
    private bool _hasFetched;
    private Instant _now;

    /// <summary>Which read may keep much in memory.</summary>
    public LongReadTurn LongReads { get; set; } = new();

    /// <summary>Reads without an answer.</summary>
    public int Count { get; private set; }

    /// <summary>The answered reads that found all in memory, and those that waited for the disk.</summary>
    public (long Hits, long Misses) Lookups { get; private set; }

    /// <summary>A time not after the earliest deadline of the waiting reads.</summary>
    public Instant EarliestDeadline { get; private set; } = Instant.Never;

    /// <summary>
    /// Whether the next flush has work even without new input: postponed reads, or a read index to request now that there is room.
    /// </summary>
    public bool More => _isDeferred || (_gathered.Reads.Count > 0 && _requested.Count < MaxRequested);

    /// <summary>The earliest log time that a late read waits for; <see cref="long.MaxValue"/> if none does.</summary>
    public long AwaitedTimeMs => _late.Reads.Count > 0 ? _lateUntilMs : long.MaxValue;

    /// <summary>Adds a read.</summary>
    public void Gather(in Read read, bool stale)
    {
        (stale ? _stale : _gathered).Reads.Add(read);
        Count++;
        EarliestDeadline = Instant.Min(EarliestDeadline, read.Deadline);
    }

    /// <summary>Whether linearizable reads wait.</summary>
    public bool HasLinearizable => _gathered.Reads.Count > 0 || _requested.Count > 0 || _late.Reads.Count > 0 || _fetching.Reads.Count > 0;

    /// <summary>
    /// Returns and removes all linearizable reads, because the log's state is incomplete while an epoch runs. Raft's
    /// later answers about them are ignored.
    /// </summary>
    public void Divert(List<Read> into)
    {
        Divert(_gathered, into);
        _gathered.Clear();
        Divert(_late, into);
        _late.Clear();
        Divert(_fetching, into);
        _fetching.Clear();
        foreach (var batch in _requested)
        {
            Divert(batch, into);
            Recycle(batch);
        }

        _requested.Clear();
    }

    private void Divert(Batch batch, List<Read> into)
    {
        into.AddRange(batch.Open);
        Count -= batch.Open.Length;
    }

    /// <summary>
    /// Requests a read index for the gathered linearizable reads. It is requested after they arrived, which makes them linearizable.
    /// </summary>
    public void Request(Raft.Raft raft, Instant now)
    {
        if (_gathered.Reads.Count == 0 || _requested.Count >= MaxRequested)
        {
            return;
        }

        var batch = _gathered;
        _gathered = _pool.TryPop(out var pooled) ? pooled : new Batch();
        batch.Id = ++_lastId;
        _requested.Add(batch);
        raft.RequestRead(batch.Id, now);
    }

    /// <summary>Raft confirmed read <paramref name="id"/> at <paramref name="index"/>.</summary>
    public void Ready(ulong id, LogIndex index)
    {
        if (Find(id) is { } batch)
        {
            batch.ReadIndex = index;
        }
    }

    /// <summary>Raft gave no read index. The gateway may retry, here or elsewhere.</summary>
    public void Failed(ulong id, ReplicaOutput output)
    {
        if (Find(id) is { } batch)
        {
            foreach (ref readonly var read in batch.Open)
            {
                Refuse(in read, ResultCode.NotLeader, output);
            }

            _requested.Remove(batch);
            Recycle(batch);
        }
    }

    /// <summary>Records have come from the disk, so the reads that lacked one are tried again.</summary>
    public void Fetched()
    {
        _stale.Reads.InsertRange(_stale.Next, _fetchingStale.Reads);
        _fetchingStale.Clear();
        _hasFetched = true;
    }

    /// <summary>Answers reads from the applied state, up to the limit of one flush.</summary>
    /// <param name="machine">The applied state.</param>
    /// <param name="raft">The group.</param>
    /// <param name="nowMs">The stamp that this replica would give an entry now.</param>
    /// <param name="now">The time.</param>
    /// <param name="output">Receives the answers.</param>
    public void Serve(StateMachine machine, Raft.Raft raft, long nowMs, Instant now, ReplicaOutput output)
    {
        _now = now;
        if (_late.Reads.Count > 0 && (machine.LogTimeMs >= _lateUntilMs || nowMs < _lateUntilMs || RefusalOfLate(raft) is not null))
        {
            Repeat(ref _late);
        }

        if (_hasFetched && _fetching.Reads.Count > 0)
        {
            Repeat(ref _fetching);
        }

        _hasFetched = false;
        var (budget, late) = (options.ReadBytesPerFlush, _late.Reads.Count);
        if (_stale.Reads.Count > 0 && Serve(_stale, machine, raft, nowMs, output, ref budget))
        {
            _stale.Clear();
        }

        var kept = 0;
        for (var i = 0; i < _requested.Count; i++)
        {
            var batch = _requested[i];
            if (batch.ReadIndex is { } index && index <= machine.LastApplied && Serve(batch, machine, raft, nowMs, output, ref budget))
            {
                Recycle(batch);
            }
            else
            {
                _requested[kept++] = batch;
            }
        }

        _requested.RemoveRange(kept, _requested.Count - kept);
        if (Count == 0)
        {
            machine.Store.EmptyRanges.Clear();
        }

        _isDeferred = (budget <= 0 && Count > 0) || _late.Reads.Count > late;
    }

    /// <summary>Answers reads whose deadline has passed.</summary>
    public void Expire(Instant now, ReplicaOutput output)
    {
        if (now < EarliestDeadline)
        {
            return;
        }

        EarliestDeadline = Instant.Never;
        Expire(_stale, now, output);
        Expire(_gathered, now, output);
        Expire(_late, now, output);
        Expire(_fetching, now, output);
        _hasFetched |= _fetching.Reads.Exists(static read => read.Commands is { IsLong: true, LacksTurn: true });
        _isDeferred |= _hasFetched;
        Expire(_fetchingStale, now, output);
        for (var i = _requested.Count - 1; i >= 0; i--)
        {
            var batch = _requested[i];
            Expire(batch, now, output);
            if (batch.Open.IsEmpty)
            {
                _requested.RemoveAt(i);
                Recycle(batch);
            }
        }
    }

    private static ResultCode? RefusalOfLate(Raft.Raft raft) =>
        raft.Role != Role.Leader ? ResultCode.NotLeader : raft.HasRoomToCommit ? null : ResultCode.Overloaded;

    private void Repeat(ref Batch batch)
    {
        batch.ReadIndex = LogIndex.Zero; // Theirs is applied.
        _requested.Insert(0, batch);
        batch = _pool.TryPop(out var pooled) ? pooled : new Batch();
    }

    // True if no read is left in the batch.
    private bool Serve(Batch batch, StateMachine machine, Raft.Raft raft, long nowMs, ReplicaOutput output, ref int budget)
    {
        var stale = batch == _stale;
        while (batch.Next < batch.Reads.Count && budget > 0)
        {
            ref readonly var read = ref batch.Open[0];
            var (atMs, empty) = (Math.Min(read.FirstTryMs, nowMs), read.Empty);
            var dueMs = read.Scan is { } request
                ? TryScan(in read, in request, ref empty, stale, atMs, machine, output, ref budget)
                : read.Commands is { } commands ? TryRun(in read, commands, atMs, machine, output, ref budget)
                : TryGet(in read, stale, atMs, machine, output, ref budget);
            if (dueMs == NextTurn)
            {
                break;
            }

            if (dueMs == 0)
            {
                Count--;
                Lookups = read.HasMissed ? (Lookups.Hits, Lookups.Misses + 1) : (Lookups.Hits + 1, Lookups.Misses);
            }
            else if (dueMs == NotFetched)
            {
                (stale ? _fetchingStale : _fetching).Reads.Add(read with { HasMissed = true, Empty = empty });
            }
            else if (dueMs == Locked)
            {
                _fetching.Reads.Add(read with { FirstLook = read.FirstLook ?? machine.LastApplied, Obstacle = _obstacle });
            }
            else if (RefusalOfLate(raft) is { } code)
            {
                Refuse(in read, code, output);
            }
            else
            {
                _lateUntilMs = Math.Min(AwaitedTimeMs, dueMs);
                _late.Reads.Add(read with { FirstTryMs = atMs });
            }

            budget -= ReplyOverheadBytes;
            batch.Next++;
        }

        return batch.Next == batch.Reads.Count;
    }

    // Answers the read and returns 0, or returns what it must wait for: a log time, or NotFetched.
    private static long TryGet(in Read read, bool stale, long atMs, StateMachine machine, ReplicaOutput output, ref int budget)
    {
        if (!stale && machine.HoldsUp(read.Key, read.FirstLook ?? machine.LastApplied))
        {
            return Locked;
        }

        if (!machine.Store.Fetch(read.Key.Span))
        {
            return NotFetched;
        }

        var result = machine.Get(read.Key, stale, out var expiresAtMs);
        var isDue = StateMachine.IsExpired(expiresAtMs, atMs);
        budget -= result.Value.Length;
        if (isDue && !stale)
        {
            return expiresAtMs;
        }

        output.Replies.Add((read.Id, isDue ? CommandResult.Of(ResultCode.NotFound) : result));
        return 0;
    }

    private long TryRun(in Read read, RedisRead commands, long atMs, StateMachine machine, ReplicaOutput output, ref int budget)
    {
        commands.LacksTurn = LongReads.IsTakenByOther(commands, _now);
        var dueMs = commands.Run(machine, atMs, ref budget, out var result);
        if (!commands.LacksTurn)
        {
            LongReads.Ran(commands, read.Deadline, waits: dueMs == NotFetched);
        }
        else if (commands.IsLong)
        {
            EarliestDeadline = Instant.Min(EarliestDeadline, _now.PlusMs(LongReadTurn.RetryMs));
        }

        if (dueMs == 0)
        {
            output.Replies.Add((read.Id, result));
        }

        return dueMs;
    }

    private long TryScan(
        in Read read, in ScanRequest request, ref EmptyRange? empty, bool stale, long atMs,
        StateMachine machine, ReplicaOutput output, ref int budget)
    {
        // A page is dear, so it is not read again whenever any part ends.
        if (read.Obstacle is { } attempt && (_obstacle = machine.Transactions.PartOf(attempt.Id)?.Attempt) is not null)
        {
            return Locked;
        }

        if (machine.TryScan(in request, stale, stale ? atMs : 0, ref empty) is not { } page)
        {
            return NotFetched;
        }

        if (!stale && machine.Transactions.HasParts)
        {
            if ((_obstacle = machine.ObstacleOf(request, page, read.FirstLook ?? machine.LastApplied)?.Attempt) is not null)
            {
                return Locked;
            }

            // Keys that are read together can't each take place before another part.
            var isTorn = request.Keys?.Count > 1 && machine.ObstacleOf(request, page, machine.LastApplied.Next) is not null;
            page = isTorn ? new ScanPage(Conflict.Of().Code, [], More: false) : page;
        }

        var dueMs = request.Counts && !stale && machine.NextExpiryMs <= atMs && machine.LogTimeMs < atMs ? atMs : 0;
        foreach (var record in page.Records)
        {
            budget -= record.Key.Length + record.Value.Length + ReplyOverheadBytes;
            dueMs = StateMachine.IsExpired(record.ExpiresAtMs, atMs) ? Math.Max(dueMs, record.ExpiresAtMs) : dueMs;
        }

        if (dueMs == 0)
        {
            output.Pages.Add((read.Id, page));
        }

        return dueMs;
    }

    private void Expire(Batch batch, Instant now, ReplicaOutput output)
    {
        var kept = 0;
        var open = batch.Open;
        for (var i = 0; i < open.Length; i++)
        {
            if (open[i].Deadline <= now)
            {
                Refuse(in open[i], open[i].FirstLook is null ? ResultCode.NoQuorum : ResultCode.Locked, output);
                continue;
            }

            EarliestDeadline = Instant.Min(EarliestDeadline, open[i].Deadline);
            open[kept++] = open[i];
        }

        batch.Reads.RemoveRange(batch.Next + kept, open.Length - kept);
    }

    private void Refuse(in Read read, ResultCode code, ReplicaOutput output)
    {
        Count--;
        if (read.Scan is null)
        {
            output.Replies.Add((read.Id, CommandResult.Of(code)));
        }
        else
        {
            output.Pages.Add((read.Id, new ScanPage(code, [], false)));
        }
    }

    private Batch? Find(ulong id)
    {
        foreach (var batch in _requested)
        {
            if (batch.Id == id)
            {
                return batch;
            }
        }

        return null; // All reads of the batch reached their deadlines.
    }

    private void Recycle(Batch batch)
    {
        batch.Clear();
        if (_pool.Count < MaxRequested)
        {
            _pool.Push(batch);
        }
    }

    /// <summary>One read: a scan, or a get of <paramref name="Key"/>.</summary>
    internal readonly record struct Read(RequestId Id, Instant Deadline, ReadOnlyMemory<byte> Key, ScanRequest? Scan)
    {
        /// <summary>The clock when the read was first found to be late.</summary>
        public long FirstTryMs { get; init; } = long.MaxValue;

        /// <summary>Redis commands in place of a get.</summary>
        public RedisRead? Commands { get; init; }

        /// <summary>It has waited for the disk.</summary>
        public bool HasMissed { get; init; }

        /// <summary>The last applied entry when it first met a lock.</summary>
        public LogIndex? FirstLook { get; init; }

        /// <summary>Whose part a scan waits for.</summary>
        public TransactionAttempt? Obstacle { get; init; }

        /// <summary>What a scan need not read again.</summary>
        public EmptyRange? Empty { get; init; }
    }

    private sealed class Batch
    {
        public ulong Id { get; set; }

        public LogIndex? ReadIndex { get; set; }

        public List<Read> Reads { get; } = [];

        /// <summary>The first read without an answer.</summary>
        public int Next { get; set; }

        public Span<Read> Open => CollectionsMarshal.AsSpan(Reads)[Next..];

        public void Clear()
        {
            Id = 0;
            ReadIndex = null;
            Next = 0;
            Reads.Clear();
        }
    }
}
