namespace Flotilla.Cli.Tests.Fakes;

/// <summary>The clock of a machine whose time of day is wrong. Timers and timestamps are those of <paramref name="right"/>.</summary>
internal sealed class WrongClock(TimeProvider right, TimeSpan ahead) : TimeProvider
{
    /// <summary>How far the time of day is ahead. Changing it sets the clock.</summary>
    public TimeSpan Ahead { get; set; } = ahead;

    public override long TimestampFrequency => right.TimestampFrequency;

    public override DateTimeOffset GetUtcNow() => right.GetUtcNow() + Ahead;

    public override long GetTimestamp() => right.GetTimestamp();

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
        right.CreateTimer(callback, state, dueTime, period);
}
