using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Network;

/// <summary>Compares the clocks of all nodes every two seconds, and logs which are wrong (<see cref="ClockComparison"/>).</summary>
internal sealed class ClockMonitor(NodeId self, PeerTransport transport, ClusterClock clusterClock, ILogger log)
    : PeriodicTask("the comparison of clocks")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(2);

    // The nodes whose clocks were wrong at the last comparison, and have been logged.
    private HashSet<string> _wrong = [with(StringComparer.Ordinal)];

    // The time that the nodes last agreed on, as an origin: the wall time at which this process's monotonic clock was zero. An origin
    // stays constant while time passes, so a change means that the clocks were set. Null before the first agreement.
    private long? _agreedOriginMs;

    /// <inheritdoc/>
    protected override bool IsVital => false;

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        clusterClock.Refresh();
        LogIfAgreedTimeJumped();
        var clocks = new List<(string Name, long AheadMs)> { (self.Value!, 0) }; // This process's clock is the reference.
        foreach (var link in transport.Links)
        {
            if (link is { IsRouter: false, Session: { } session })
            {
                session.CompareClocks();
                if (session.ClockAheadMs is { } ahead)
                {
                    clocks.Add((link.Peer.Value!, ahead));
                }
            }
        }

        var wrong = ClockComparison.Of(clocks);
        foreach (var (name, problem) in wrong)
        {
            if (!_wrong.Contains(name))
            {
                log.ClockIsWrong(problem.ToString());
            }
        }

        if (wrong.Count == 0 && _wrong.Count > 0)
        {
            log.ClocksAgree();
        }

        _wrong = [with(StringComparer.Ordinal), .. wrong.Select(static clock => clock.Name)];
        return new(Period);
    }

    private void LogIfAgreedTimeJumped()
    {
        // A process that has lost its peers trivially agrees with itself. That does not mean that a clock was corrected.
        var isAlone = clusterClock.Peers.OriginsMs.Count == 0 && transport.Links.Any(static link => !link.IsRouter);
        if (isAlone || clusterClock.Vote is not { Agreement: ClockAgreement.Agreed, OriginMs: var originMs })
        {
            return;
        }

        var stepMs = originMs - (_agreedOriginMs ?? originMs);
        _agreedOriginMs = originMs;
        if (Math.Abs(stepMs) > ShardTime.StepMs)
        {
            var span = ClockComparison.Span(Math.Abs(stepMs));
            log.ClocksWereSet(stepMs > 0 ? "forward" : "back", span);
        }
    }
}
