using Flotilla.Raft;
using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;

namespace Flotilla.Shards.Drivers;

/// <summary>
/// Makes records expire on a shard that gets no writes. Expiry depends on the <em>log time</em>, the latest timestamp (<em>stamp</em>) in
/// the shard's log, so that all replicas agree on it. When something is due to expire and no write brings a newer stamp, the leader
/// proposes an empty entry that only carries one.
/// </summary>
internal sealed class TimeEntries(ReplicaContext context, WaitingReads reads) : ReplicaPart(context)
{
    private const double MaxSleepMs = 3_600_000;
    private const long NothingDue = long.MaxValue;

    private Instant _earliestNextEntry = context.Now;

    /// <summary>When <see cref="Drive"/> has work.</summary>
    public Instant NextDeadline { get; private set; } = Instant.Never;

    /// <summary>
    /// Since when, or from when on, the log needs another entry for something to expire; never if nothing waits for the time. Followers
    /// know this too. It does not stay in the past while the shard can write.
    /// </summary>
    public Instant DueAt(ClockReading clock)
    {
        var dueMs = Math.Max(Machine.NextTimeMs, Machine.LogTimeMs);
        return dueMs == NothingDue ? Instant.Never : clock.Now.PlusMs(dueMs - Context.LogClock.Estimate(clock));
    }

    /// <summary>Proposes an entry with nothing but a stamp, if this replica leads. It advances the applied index.</summary>
    public void ProposeTime(ClockReading clock)
    {
        if (Raft.AcceptsProposals && !Context.IsConverting)
        {
            ProposeStamp(Context.LogClock.Stamp(clock), clock);
        }
    }

    /// <summary>
    /// Proposes an entry with the time if a record or an idempotency key has expired by the leader's clock, unless a proposed entry already
    /// has a late enough stamp. Such entries keep a minimum distance, unless a read waits for one. Returns true if it has proposed an
    /// entry.
    /// </summary>
    public bool Drive(ClockReading clock)
    {
        NextDeadline = Instant.Never;
        var dueMs = Math.Min(Machine.NextTimeMs, reads.AwaitedTimeMs);
        if (dueMs == NothingDue || !Raft.AcceptsProposals || Context.LogClock.IsUncertain)
        {
            return false;
        }

        var last = Context.LastProposed;
        var isLastUnderWay = last.Term == Raft.Term && last.Index > Machine.LastApplied;
        if (isLastUnderWay && last.StampMs >= dueMs)
        {
            return false;
        }

        var stampMs = Context.LogClock.Stamp(clock);
        if (stampMs < dueMs)
        {
            // The wall clock may be set meanwhile. So the deadline is computed again, after an hour at the latest.
            var dueAt = Instant.Min(Context.LogClock.When(dueMs, clock), clock.Now.PlusMs(MaxSleepMs));
            NextDeadline = Later(dueAt, _earliestNextEntry);
            return false;
        }

        if (clock.Now < _earliestNextEntry && reads.AwaitedTimeMs == NothingDue)
        {
            NextDeadline = _earliestNextEntry;
            return false;
        }

        _earliestNextEntry = clock.Now.PlusMs(Options.TimeEntrySpacingMs);
        if (!ProposeStamp(stampMs, clock))
        {
            NextDeadline = _earliestNextEntry;
            return false;
        }

        return true;
    }

    private static Instant Later(Instant a, Instant b) => a >= b ? a : b;

    private bool ProposeStamp(long stampMs, ClockReading clock) =>
        Context.Propose(CommandCodec.Encode(stampMs, []), stampMs, clock.Now) is not null;
}
