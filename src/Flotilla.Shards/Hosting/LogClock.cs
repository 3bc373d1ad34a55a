using Flotilla.Raft;

namespace Flotilla.Shards.Hosting;

/// <summary>The clock that stamps a leader's entries. Its stamps never decrease, and never stand still.</summary>
/// <remarks>
/// <para>The log time is the highest applied stamp. If a leader's wall clock was far ahead, later leaders' wall clocks reach this log
/// time much later. With stamps of max(log time, wall clock), time would stand still until then, and nothing would expire.</para>
/// <para>So the monotonic clock advances the log time, at nine tenths of its speed. This extends a time to live by a
/// ninth at most, and the wall clock catches up in the end. Only leaders stamp entries, and every replica uses the
/// stamps in the log, so this clock alone decides nothing (hazard 8).</para>
/// </remarks>
internal sealed class LogClock(Instant now)
{
    /// <summary>The speed of a log time that is ahead of the wall clock, relative to the monotonic clock.</summary>
    private const double Slew = 0.9;

    private long _seenMs;
    private Instant _seenAt = now;

    /// <summary>The stamp for an entry made now, in milliseconds since the Unix epoch.</summary>
    public long Stamp(ClockReading clock) => Math.Max(clock.WallMs, Extrapolated(clock.Now));

    /// <summary>The log contains this stamp, from this replica or another.</summary>
    public void Saw(long stampMs, Instant now)
    {
        if (stampMs >= Extrapolated(now))
        {
            _seenMs = stampMs;
            _seenAt = now;
        }
    }

    /// <summary>
    /// When <see cref="Stamp"/> reaches <paramref name="stampMs"/>, unless the wall clock is set. The result may be too
    /// early, but not too late.
    /// </summary>
    public Instant When(long stampMs, ClockReading clock)
    {
        var byWall = stampMs - clock.WallMs;
        var carried = (stampMs - Extrapolated(clock.Now)) / Slew;
        return clock.Now.PlusMs(Math.Max(1, Math.Min(byWall, carried)));
    }

    private long Extrapolated(Instant now) => _seenMs + (long)(Math.Max(0, now.MsSince(_seenAt)) * Slew);
}
