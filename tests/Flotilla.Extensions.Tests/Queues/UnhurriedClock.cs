namespace Flotilla.Extensions.Tests.Queues;

/// <summary>The system's clock, except that the two seconds in which a job must be returned never end.</summary>
internal sealed class UnhurriedClock : TimeProvider
{
    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
        base.CreateTimer(callback, state, dueTime == TimeSpan.FromSeconds(2) ? Timeout.InfiniteTimeSpan : dueTime, period);
}
