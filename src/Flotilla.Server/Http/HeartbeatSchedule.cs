namespace Flotilla.Server.Http;

/// <summary>
/// When the next heartbeat of a watch is due. Waking a thread costs more than sending a heartbeat, so time is divided into ticks that all
/// watches with the same interval share. The heartbeats of thousands of watches then go out in a few bursts.
/// </summary>
/// <param name="interval">The longest time between two heartbeats.</param>
internal sealed class HeartbeatSchedule(TimeSpan interval)
{
    private const int TicksPerInterval = 20;

    private readonly long _tickMs = Math.Max(1, (long)interval.TotalMilliseconds / TicksPerInterval);
    private long _dueTick;

    /// <summary>Whether it is time for a heartbeat.</summary>
    public bool IsDue => PresentTick >= _dueTick;

    /// <summary>The time until the next heartbeat; zero if it is overdue.</summary>
    public TimeSpan TimeLeft => TimeSpan.FromMilliseconds(Math.Max(0, (_dueTick * _tickMs) - Machine.Current.NowMs));

    private long PresentTick => Machine.Current.NowMs / _tickMs;

    /// <summary>Records that a heartbeat is sent now.</summary>
    public void Advance() => _dueTick = PresentTick + TicksPerInterval;
}
