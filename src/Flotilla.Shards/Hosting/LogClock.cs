using Flotilla.Primitives;
using Flotilla.Raft;

namespace Flotilla.Shards.Hosting;

/// <summary>What a <see cref="LogClock"/> must know of its replica.</summary>
/// <param name="OffsetMs">The applied <see cref="ShardTime.OffsetMs"/>.</param>
/// <param name="Leads">The replica is the leader.</param>
/// <param name="KnowsOffset">As far as the replica can tell, no entry of another leader with a newer offset is still to be applied.</param>
/// <param name="RunsEpoch">A register epoch runs, in which records expire by the wall clocks and the offset can't change.</param>
internal readonly record struct LogPosition(long OffsetMs, bool Leads, bool KnowsOffset, bool RunsEpoch);

/// <summary>
/// A replica's estimate of the present <em>log time</em>, the time by which a shard's records expire. The leader writes its estimate into
/// each log entry, as the entry's <em>stamp</em>, and reads compare expiry times with the estimate. The state changes only by the stamps in
/// the log, so this clock alone decides nothing. Otherwise replicas with skewed clocks would expire different records.
/// <para>The shard's <em>offset</em> is its log time minus its wall time. An <em>origin</em> describes a clock by what it showed when this
/// process's monotonic clock was zero, so it stays constant while both clocks advance evenly.</para>
/// </summary>
/// <remarks>
/// <para>Invariants (docs/internals/time.md):</para>
/// <list type="number">
/// <item><b>Log time never decreases.</b> Records, sessions, idempotency keys and holds end at log times, and no correction changes these.
/// So a correction keeps remaining lifetimes, and nothing that has expired comes back.</item>
/// <item><b>Only a majority's wall clocks count</b> (<see cref="PeerClocks"/>). While no majority agrees, the estimate advances by the
/// monotonic clock. So a single wrong clock changes nothing.</item>
/// <item><b>A clock that is set changes the offset, not the log time.</b> The estimate follows the agreed time plus the offset, but takes
/// no step above <see cref="ShardTime.StepMs"/> in either direction. After a larger step the leader logs the offset that makes the shard's
/// wall time correct again (<see cref="Correction"/>). It does the same if it finds the log time ahead, as an earlier level may have left
/// it.</item>
/// <item><b>Downtime counts.</b> After a start the monotonic clock knows nothing of the past, so the estimate is <em>set</em> to the agreed
/// time plus the offset. If no majority agrees, the earliest clock of a majority counts, so one correct clock prevents early expiry.
/// A follower is also set again if it has a leader and all of its entries, and that leader does not correct a step that the follower sees.
/// The follower's monotonic clock must then have stopped.</item>
/// <item><b>A shard that kept running has had no downtime.</b> A follower may start while all clocks are ahead, and not yet corrected. So
/// until the first new stamp of its leader it follows the clocks back at once, and that stamp limits it (<see cref="Confirm"/>).</item>
/// <item><b>No stamp depends on an outdated offset.</b> A new leader may not have applied the last correction. Until it has, it makes no
/// stamp that the log does not support (<see cref="IsUncertain"/>).</item>
/// </list>
/// <para>A log time that is ahead of the clock that it follows advances by the monotonic clock, at nine tenths of its speed.
/// So time never stops, a time to live grows by a ninth at most, and the clock catches up in the end.</para>
/// </remarks>
internal sealed class LogClock(Instant now)
{
    /// <summary>The speed of a log time that is ahead of the wall clock, relative to the monotonic clock.</summary>
    private const double Slew = 0.9;

    /// <summary>A leader corrects a step within this time: nodes compare their clocks every two seconds.</summary>
    private const double CorrectionTimeoutMs = 5000;

    private readonly Instant _startedAt = now;
    private long _lastStampMs;
    private Instant _lastStampAt = now;

    // The estimate when the monotonic clock was zero. Null before the first flush.
    private long? _originMs;
    private long _offsetMs;
    private bool _isSet; // The estimate has taken the agreed time since the start (invariant 4), and now ignores jumps.
    private bool _hasHeardMajority;
    private bool _isConfirmed; // A leader's stamp has limited the estimate, or this replica has led (invariant 5).
    private Instant _differsSince = Instant.Never; // Since when this follower's estimate is more than a step from the agreed time.

    /// <summary>This leader's estimate may rest on an outdated offset. Writes must wait, since their lifetimes begin at a stamp.</summary>
    public bool IsUncertain { get; private set; }

    /// <summary>The present log time, in milliseconds since the Unix epoch.</summary>
    public long Estimate(ClockReading clock) => Math.Max(Followed(clock), Extrapolated(clock.Now));

    /// <summary>The stamp for an entry made now, in milliseconds since the Unix epoch.</summary>
    public long Stamp(ClockReading clock) => IsUncertain ? Extrapolated(clock.Now) : Estimate(clock);

    /// <summary>The log contains this stamp, from this replica or another.</summary>
    public void Saw(long stampMs, Instant now)
    {
        if (stampMs >= Extrapolated(now))
        {
            _lastStampMs = stampMs;
            _lastStampAt = now;
        }
    }

    /// <summary>
    /// When <see cref="Stamp"/> reaches <paramref name="stampMs"/>, unless the wall clock is set. The result may be too
    /// early, but not too late.
    /// </summary>
    public Instant When(long stampMs, ClockReading clock)
    {
        var msByFollowedClock = stampMs - Followed(clock);
        var msByExtrapolation = (stampMs - Extrapolated(clock.Now)) / Slew;
        return clock.Now.PlusMs(Math.Max(1, Math.Min(msByFollowedClock, msByExtrapolation)));
    }

    /// <summary>
    /// A leader has made this stamp since this replica started. So the log time can't be further ahead of the stamp than the time since
    /// that start. Only the first such stamp counts, since later limits are weaker.
    /// </summary>
    public void Confirm(long stampMs, ClockReading clock)
    {
        var maxAheadMs = clock.Now.MsSince(_startedAt) + ShardTime.StepMs;
        var isTooFarAhead = _originMs is not null && Followed(clock) - stampMs > maxAheadMs;
        if (!_isConfirmed && isTooFarAhead)
        {
            _originMs = stampMs - clock.MonotonicMs;
            _isSet = true;
        }

        _isConfirmed = true;
    }

    /// <summary>Adjusts the estimate to the voters' clocks.</summary>
    public void Follow(ClockVote vote, LogPosition replica, ClockReading clock)
    {
        var votedOriginMs = vote.OriginMs + replica.OffsetMs;
        var originMs = _originMs ?? votedOriginMs;
        if (replica.OffsetMs != _offsetMs)
        {
            // Either the estimate was set with the old offset, or the vote is older than the correction. Expiring late is the safe error.
            _offsetMs = replica.OffsetMs;
            originMs = Math.Min(originMs, votedOriginMs);
            _differsSince = Instant.Never;
        }

        // Until a leader has confirmed the estimate, it follows the clocks back at once (invariant 5).
        var isAgreed = vote.Agreement == ClockAgreement.Agreed;
        _isConfirmed |= replica.Leads && _isSet;
        if (isAgreed && !_isConfirmed)
        {
            originMs = Math.Min(originMs, votedOriginMs);
        }

        // If the leader does not correct a difference in time, this follower's estimate is wrong, and must be set again (invariant 4).
        var differs = isAgreed && Math.Abs(votedOriginMs - originMs) > ShardTime.StepMs;
        var awaitsCorrection = differs && replica is { Leads: false, KnowsOffset: true };
        _differsSince = awaitsCorrection ? Instant.Min(_differsSince, clock.Now) : Instant.Never;
        var isUncorrected = awaitsCorrection && clock.Now.MsSince(_differsSince) > CorrectionTimeoutMs;
        if (isUncorrected || replica.RunsEpoch)
        {
            _isSet = false;
        }

        // Once the estimate is set, it ignores a jump of the agreed time. The leader corrects the offset instead.
        var isClockJump = _isSet && differs;
        if (!_hasHeardMajority || (isAgreed && !isClockJump))
        {
            originMs = votedOriginMs;
        }
        else if (!_isSet && vote.Agreement != ClockAgreement.Unknown)
        {
            // No majority agrees, so the vote is the earliest known clock. At least that much time has passed (invariant 4).
            originMs = Math.Max(originMs, votedOriginMs);
        }

        _hasHeardMajority |= vote.Agreement != ClockAgreement.Unknown;

        if (replica is { KnowsOffset: true, RunsEpoch: false } && IsFinal(vote))
        {
            _isSet = true;
        }

        // The agreed time catches up with a log that is only slightly ahead. Otherwise time continues from the log, at full speed.
        var loggedOriginMs = Extrapolated(clock.Now) - clock.MonotonicMs;
        var toleratedLeadMs = isAgreed ? ShardTime.StepMs : 0;
        var isLogAhead = loggedOriginMs - originMs > toleratedLeadMs;
        _originMs = isLogAhead ? loggedOriginMs : originMs;
        IsUncertain = replica is { Leads: true, KnowsOffset: false } && originMs - loggedOriginMs > ShardTime.StepMs;
    }

    /// <summary>How far the shard's wall time is ahead of the agreed time; 0 if no majority agrees, or if it is less than a step.</summary>
    public long SkewMs(ClockVote vote, ClockReading clock)
    {
        var skewMs = Estimate(clock) - _offsetMs - (vote.OriginMs + clock.MonotonicMs);
        return vote.Agreement == ClockAgreement.Agreed && Math.Abs(skewMs) > ShardTime.StepMs ? skewMs : 0;
    }

    /// <summary>The offset that a leader must log to end a skew; null for none.</summary>
    public long? Correction(ClockVote vote, ClockReading clock)
    {
        var skewMs = _isSet ? SkewMs(vote, clock) : 0;
        if (skewMs == 0)
        {
            return null;
        }

        // When clocks return from a jump, expiry times are again exactly those that clients gave before it.
        var offsetMs = _offsetMs + skewMs;
        return Math.Abs(offsetMs) <= PeerClocks.ToleranceMs ? 0 : offsetMs;
    }

    // Whether the estimate need not wait for a better vote. While the vote is undecided, a missing voter may still prove more downtime. But
    // once lifetimes have begun at new stamps, a jump would shorten them.
    private bool IsFinal(ClockVote vote) => vote.Agreement switch
    {
        ClockAgreement.Unknown => false,
        ClockAgreement.Undecided => _isConfirmed,
        _ => true,
    };

    // The time of the clock that the estimate follows: the agreed time plus the offset, or at older format levels the wall clock.
    private long Followed(ClockReading clock) => _originMs is { } originMs ? originMs + clock.MonotonicMs : clock.WallMs;

    // The highest stamp in the log, advanced by the time that has passed since this replica saw it.
    private long Extrapolated(Instant now) => _lastStampMs + (long)(Math.Max(0, now.MsSince(_lastStampAt)) * Slew);
}
