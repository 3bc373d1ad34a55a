using Flotilla.Machines;
using Flotilla.Server.Http;
using Flotilla.Testing.Machines;

namespace Flotilla.Server.Tests.Http;

/// <summary>When watches send their heartbeats.</summary>
public sealed class HeartbeatScheduleTests
{
    [SimulatedFact(Seeds = "1")]
    public async Task Heartbeats_are_never_late_and_share_twenty_moments_in_each_interval()
    {
        var interval = TimeSpan.FromSeconds(5);
        var dueAtMs = new HashSet<long>();
        for (var i = 0; i < 700; i++)
        {
            var schedule = new HeartbeatSchedule(interval);
            schedule.Advance();
            Assert.False(schedule.IsDue);
            Assert.InRange(schedule.TimeLeft, 0.95 * interval, interval);
            dueAtMs.Add(Machine.Current.NowMs + (long)schedule.TimeLeft.TotalMilliseconds);
            await Claim.PassAsync(0.007);
        }

        Assert.InRange(dueAtMs.Count, 20, 21);
    }
}
