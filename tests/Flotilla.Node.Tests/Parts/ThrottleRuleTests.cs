using Flotilla.Node.Replicas.Pacing;
using Flotilla.Raft;

namespace Flotilla.Node.Tests.Parts;

public sealed class ThrottleRuleTests
{
    private const double MiB = 1 << 20;
    private const double DiskRate = 200 * MiB;

    private readonly ThrottleRule _rule = new();
    private Instant _now;

    [Fact]
    public void Work_runs_at_full_speed_until_clients_arrive()
    {
        Run(seconds: 0.2, requestsPerSecond: 20, static _ => 1);
        Assert.Equal(ThrottleRule.FullRate, _rule.Rate);
        Run(seconds: 0.2, requestsPerSecond: 5000, static _ => 1);
        Assert.Equal(ThrottleRule.LeastRate, _rule.Rate);
    }

    [Fact]
    public void Work_takes_what_clients_leave() =>
        Assert.InRange(Run(seconds: 60, requestsPerSecond: 5000, static rate => rate < 80 * MiB ? 1 : 5), 50 * MiB, 80 * MiB);

    [Fact]
    public void Work_goes_on_when_clients_leave_nothing() => Assert.InRange(
        Run(seconds: 60, requestsPerSecond: 5000, static rate => rate * rate / MiB / MiB), ThrottleRule.LeastRate,
        1.25 * ThrottleRule.LeastRate);

    [Fact]
    public void Latency_that_clients_cause_themselves_slows_work_only_for_seconds()
    {
        Run(seconds: 10, requestsPerSecond: 5000, static _ => 1);
        Run(seconds: 20, requestsPerSecond: 5000, static _ => 10);
        Assert.InRange(Run(seconds: 10, requestsPerSecond: 5000, static _ => 10), 0.9 * DiskRate, DiskRate);
    }

    [Fact]
    public void Clients_that_get_few_answers_because_they_wait_still_count()
    {
        Run(seconds: 10, requestsPerSecond: 5000, static _ => 1);
        Run(seconds: 0.6, requestsPerSecond: 0, static _ => 0);
        Assert.Equal(ThrottleRule.LeastRate, Run(seconds: 5, requestsPerSecond: 10, static _ => 100));
    }

    [Fact]
    public void After_a_rest_work_begins_slowly_again()
    {
        Run(seconds: 10, requestsPerSecond: 5000, static _ => 1);
        _rule.EndWindow(lengthMs: 60_000, bytes: 0, new Latencies(300_000, 300_000_000), _now.PlusMs(60_000));
        Assert.Equal(ThrottleRule.LeastRate, _rule.Rate);
    }

    /// <summary>Returns the mean rate of the work.</summary>
    private double Run(double seconds, int requestsPerSecond, Func<double, double> latencyMsAt)
    {
        const double WindowSeconds = ThrottleRule.WindowMs / 1000;
        var rates = new List<double>();
        while (rates.Count < Math.Round(seconds / WindowSeconds))
        {
            var rate = Math.Min(_rule.Rate, DiskRate);
            var requests = (long)(requestsPerSecond * WindowSeconds);
            var clients = new Latencies(requests, (long)(requests * latencyMsAt(rate) * 1000));
            _now = _now.PlusMs(ThrottleRule.WindowMs);
            _rule.EndWindow(ThrottleRule.WindowMs, (long)(rate * WindowSeconds), clients, _now);
            rates.Add(rate);
        }

        return rates.Average();
    }
}
