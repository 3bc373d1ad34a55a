namespace Flotilla.Cli.Tests.Fakes;

/// <summary>
/// A clock for benchmarks, on which 0.1 ms pass each time that it is read. So a run has the same number of operations on any machine.
/// Pauses end early, and the benchmark then reads the clock again.
/// </summary>
internal sealed class WorkClock : TimeProvider
{
    private static readonly TimeSpan LongestPause = TimeSpan.FromMilliseconds(50);

    private long _readings = int.MaxValue;

    public override long TimestampFrequency => 10_000;

    public override long GetTimestamp() => Interlocked.Increment(ref _readings);

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) => state is Task
        ? base.CreateTimer(callback, state, dueTime < LongestPause ? dueTime : LongestPause, period)
        : new ManualClock().CreateTimer(callback, state, dueTime, period);
}
