using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Testing;

namespace Flotilla.Simulation.Nodes;

/// <summary>
/// The two clocks of one node. The monotonic clock has its own origin and rate. The wall clock is off by some amount, and may be
/// set at any time, also backwards.
/// </summary>
public sealed class NodeClock(Scheduler scheduler, long originUs)
{
    /// <summary>The wall time at which a simulation begins, in milliseconds since the Unix epoch.</summary>
    public const long EpochMs = 1_700_000_000_000;

    /// <summary>The lowest rate that leases allow.</summary>
    public const double SlowestRate = 0.9;

    /// <summary>The highest rate that leases allow.</summary>
    public const double FastestRate = 1.1;

    private const long PollIntervalUs = 5_000;

    private long _fromUs;
    private long _localUs = originUs;

    /// <summary>Local seconds per true second; 0 while the clock is stopped.</summary>
    public double Rate { get; private set; } = 1;

    /// <summary>The true time until which the rate was below <see cref="SlowestRate"/>. Timers may be late by any time then.</summary>
    public long SlowUntilUs { get; private set; }

    /// <summary>How far the wall clock is off, in milliseconds.</summary>
    public long WallSkewMs { get; set; }

    /// <summary>Changes the rate from now on.</summary>
    public void SetRate(double rate)
    {
        _localUs = LocalUs;
        _fromUs = scheduler.NowUs;
        Rate = rate;
        SlowUntilUs = rate < SlowestRate ? long.MaxValue : Math.Min(SlowUntilUs, scheduler.NowUs);
    }

    /// <summary>Both clocks now.</summary>
    public ClockReading Read() => new(new Instant(LocalUs), EpochMs + WallSkewMs + (scheduler.NowUs / 1000));

    /// <summary>The true time at which the monotonic clock will have reached an instant; for a slow clock, when to check again.</summary>
    public long TrueTimeOf(Instant instant) =>
        instant.Microseconds >= long.MaxValue / 4
            ? long.MaxValue / 4
            : Rate < SlowestRate ? scheduler.NowUs + (instant.Microseconds > LocalUs ? PollIntervalUs : 0)
            : _fromUs + (long)Math.Ceiling((instant.Microseconds - _localUs) / Rate);

    private long LocalUs => _localUs + (long)((scheduler.NowUs - _fromUs) * Rate);
}
