using Flotilla.Shards.Hosting;

namespace Flotilla.Node.Network;

/// <summary>
/// Estimates the peer's wall clock from pings. The peer read its clock between the ping and the answer, so the round trip bounds the error.
/// The previous estimate is kept as long as it lies within these bounds, so a slow network never makes a clock look wrong. Any thread may
/// read it; the session's lock guards the changes.
/// </summary>
internal sealed class PeerClock
{
    private const long Unknown = long.MinValue;
    private const ulong MaxPlausibleMs = long.MaxValue / 2; // A larger time could overflow in the calculations.

    private readonly TaskCompletionSource _firstAnswer = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private ClockReading _pinged;
    private long _aheadMs = Unknown;
    private long _originMs = Unknown;

    /// <summary>How far the clock was ahead of this process's wall clock at the last answer, in milliseconds; null if unknown.</summary>
    public long? AheadMs => Volatile.Read(ref _aheadMs) is var aheadMs and not Unknown ? aheadMs : null;

    /// <summary>
    /// What the peer's wall clock showed when this process's monotonic clock was zero (see <see cref="ClockReading.OriginMs"/>); null if
    /// unknown. Adding the monotonic time gives the peer's current time.
    /// </summary>
    public long? OriginMs => Volatile.Read(ref _originMs) is var originMs and not Unknown ? originMs : null;

    /// <summary>Completes when the peer has reported its time for the first time.</summary>
    public Task FirstAnswer => _firstAnswer.Task;

    /// <summary>A ping is sent.</summary>
    public void Pinged(ClockReading now) => _pinged = now;

    /// <summary>The answer to the last ping has arrived, with the other side's time.</summary>
    public void Answered(ulong clockMs, ClockReading now)
    {
        if (clockMs is 0 or > MaxPlausibleMs)
        {
            return;
        }

        // The peer read its clock at some moment between the ping and the answer, which gives a lower and an upper bound for its lead. Min
        // and Max are needed because this process's wall clock may have been set back in between.
        var theirsMs = (long)clockMs;
        var leastAheadMs = theirsMs - Math.Max(_pinged.WallMs, now.WallMs);
        var mostAheadMs = theirsMs - Math.Min(_pinged.WallMs, now.WallMs);
        Volatile.Write(ref _aheadMs, Math.Clamp(AheadMs ?? 0, leastAheadMs, mostAheadMs));

        // The same estimate against this process's monotonic clock, which stays valid if the local wall clock is set.
        var earliestOriginMs = theirsMs - Math.Max(_pinged.MonotonicMs, now.MonotonicMs);
        var latestOriginMs = theirsMs - _pinged.MonotonicMs;
        Volatile.Write(ref _originMs, Math.Clamp(OriginMs ?? now.OriginMs, earliestOriginMs, latestOriginMs));
        _firstAnswer.TrySetResult();
    }
}
