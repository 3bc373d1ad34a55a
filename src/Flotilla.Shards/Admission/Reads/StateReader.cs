using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Reads;

/// <summary>
/// Executes gets, scans and read-only Redis commands on a replica's applied state. A read is answered at once if it can be. Otherwise the
/// <see cref="ReadOutcome"/> tells <see cref="WaitingReads"/> what the read waits for: the disk, a lock, or the log time. The bytes that
/// are read in one flush (one pass of the replica over its inputs) are limited, so that reads do not block other work.
/// <para>The <em>log time</em> is the latest timestamp in the log. Only it makes an expiry final, so a linearizable read waits for it if
/// a record has expired only by this node's clock.</para>
/// </summary>
internal sealed class StateReader(ReplicaContext context) : ReplicaPart(context)
{
    private const int ReplyOverheadBytes = 128;

    /// <summary>The waits for RAM of about this many lookups can overlap.</summary>
    private const int KeysLoadedTogether = 16;

    private int _budget;

    /// <summary>Decides which read may keep many pages in memory.</summary>
    public LongReadTurn LongReads { get; set; } = new();

    /// <summary>This flush may read more.</summary>
    public bool HasBudget => _budget > 0;

    public void BeginFlush() => _budget = Options.ReadBytesPerFlush;

    /// <summary>Has the CPU load the records of the first few Redis reads together. Returns how many reads this covers.</summary>
    public int LoadIntoCpuCache(ReadOnlySpan<PendingRead> reads)
    {
        if (Machine.Store.Cache?.Leaves is not { IsInUse: true } leaves)
        {
            return reads.Length;
        }

        var covered = 0;
        for (; covered < reads.Length && leaves.Announced < KeysLoadedTogether; covered++)
        {
            reads[covered].Commands?.AnnounceKeys(leaves);
        }

        leaves.LoadAnnounced();
        return covered;
    }

    /// <summary>Tries a read.</summary>
    /// <param name="read">The read.</param>
    /// <param name="stale">Whether the state applied here is enough.</param>
    /// <param name="atMs">The read must show no record that has expired by then.</param>
    /// <param name="empty">What a scan need not read again. A scan that waits for the disk extends it.</param>
    public ReadOutcome Try(in PendingRead read, bool stale, long atMs, ref EmptyRange? empty)
    {
        var outcome = read switch
        {
            { Scan: { } request } => TryScan(in read, in request, ref empty, stale, atMs),
            { Commands: { } commands } => TryRun(in read, commands, atMs),
            _ => TryGet(in read, stale, atMs),
        };
        _budget -= ReplyOverheadBytes;
        return outcome;
    }

    /// <summary>Tries Redis commands, and returns their result instead of putting it into the replica's output.</summary>
    public ReadOutcome Run(RedisRead commands, Instant deadline, long atMs, out CommandResult result)
    {
        commands.LacksTurn = LongReads.IsTakenByOther(commands, Now);
        var outcome = commands.Run(Machine, atMs, ref _budget, out result, Context.Group);
        if (!commands.LacksTurn)
        {
            LongReads.Ran(commands, deadline, waits: outcome.State == ReadState.AwaitsDisk);
        }

        return outcome;
    }

    private ReadOutcome TryGet(in PendingRead read, bool stale, long atMs)
    {
        if (!stale && Machine.HoldsUp(read.Key, read.FirstBlockedAt ?? LastApplied))
        {
            return new(ReadState.Locked);
        }

        // A large batch may be half written in the key's slot. The read then waits as it does for the disk, so that it sees none or all of
        // the batch.
        var isHalfWritten = Machine.HalfWritten is { } slot && Slot.Of(read.Key.Span) == slot;
        if (isHalfWritten || !Machine.Store.Fetch(read.Key.Span))
        {
            return new(ReadState.AwaitsDisk);
        }

        // While a script runs, the time of its slot may be held, which keeps expired records alive. Reads of those records wait.
        if (!stale && Machine.Guards.Holds.Keeps(read.Key.Span))
        {
            return new(ReadState.Locked);
        }

        var result = Machine.Get(read.Key, stale, out var expiresAtMs);
        var hasExpired = LogTime.IsExpired(expiresAtMs, atMs);
        _budget -= result.Value.Length;
        if (hasExpired && !stale)
        {
            return new(ReadState.Late, expiresAtMs);
        }

        if (!stale && MayHaveExpiredFields(result.Value.Span, atMs))
        {
            return new(ReadState.Late, atMs);
        }

        if (result.Code == ResultCode.Ok && !read.IsNoTouch)
        {
            Machine.Store.Reads?.Note(read.Key.Span);
        }

        Output.Replies.Add((read.Id, hasExpired ? CommandResult.Of(ResultCode.NotFound) : result));
        return new(ReadState.Answered);
    }

    private ReadOutcome TryRun(in PendingRead read, RedisRead commands, long atMs)
    {
        var outcome = Run(commands, read.Deadline, atMs, out var result);
        if (outcome.State == ReadState.Answered)
        {
            Output.Replies.Add((read.Id, result));
        }

        return outcome;
    }

    private ReadOutcome TryScan(in PendingRead read, in ScanRequest request, ref EmptyRange? empty, bool stale, long atMs)
    {
        // Reading a page is expensive, so the scan is not repeated each time that an unrelated transaction ends.
        if (read.Obstacle is { } attempt && Machine.Transactions.PartOf(attempt.Id) is { } stillPrepared)
        {
            return new(ReadState.Locked, Obstacle: stillPrepared.Attempt);
        }

        if (Machine.HalfWritten is { } slot && request.MayRead(slot))
        {
            return new(ReadState.AwaitsDisk);
        }

        // A stale scan leaves out the records that have expired by the clock. A linearizable scan must see them, to wait for the log time.
        var hidesExpiredAtMs = stale ? atMs : 0;
        if (Machine.TryScan(in request, stale, hidesExpiredAtMs, ref empty) is not { } page)
        {
            return new(ReadState.AwaitsDisk);
        }

        if (page.MeetsHold)
        {
            return new(ReadState.Locked);
        }

        if (!stale && Machine.Transactions.HasParts)
        {
            if (Machine.ObstacleOf(request, page, read.FirstBlockedAt ?? LastApplied) is { } part)
            {
                return new(ReadState.Locked, Obstacle: part.Attempt);
            }

            // Keys that are read together need one point in time. So if any prepared transaction locks one of them, even a newer one, the
            // read reports a conflict. In a page, the code VersionMismatch means that.
            var isTorn = request.Keys?.Count > 1 && Machine.ObstacleOf(request, page, LastApplied.Next) is not null;
            if (isTorn)
            {
                page = new ScanPage(ResultCode.VersionMismatch, [], More: false);
            }
        }

        // The page must wait for the log time if it includes a record that has expired only by the clock. A count does not show its
        // records, so it waits if any record of the shard may have expired.
        var latestExpiryMs = request.Counts && !stale && MayHaveExpiredByClock(atMs) ? atMs : 0;
        foreach (var record in page.Records)
        {
            // For eviction, only a read of named keys counts as a use of the records. A range scan does not.
            if (request is { Keys: not null, IsNoTouch: false })
            {
                Machine.Store.Reads?.Note(record.Key.Span);
            }

            _budget -= record.Key.Length + record.Value.Length + ReplyOverheadBytes;
            if (LogTime.IsExpired(record.ExpiresAtMs, atMs))
            {
                latestExpiryMs = Math.Max(latestExpiryMs, record.ExpiresAtMs);
            }
            else if (!stale && MayHaveExpiredFields(record.Value.Span, atMs))
            {
                latestExpiryMs = atMs;
            }
        }

        if (latestExpiryMs > 0)
        {
            return new(ReadState.Late, latestExpiryMs);
        }

        var timeMs = Ownership.Time.ToWall(Math.Max(atMs, Machine.LogTimeMs));
        Output.Pages.Add((read.Id, page.InWallTime(Ownership.Time) with { TimeMs = timeMs }));
        return new(ReadState.Answered);
    }

    private bool MayHaveExpiredByClock(long atMs) => Machine.NextExpiryMs <= atMs && Machine.LogTimeMs < atMs;

    // The record of a hash does not show when its fields expire. So the read waits for the entry that removes whatever has expired.
    private bool MayHaveExpiredFields(ReadOnlySpan<byte> value, long atMs) =>
        Redis.RecordTypes.HasExpiringFields(value) && MayHaveExpiredByClock(atMs);
}
