using Flotilla.Raft;

namespace Flotilla.Node.Replicas.Pacing;

/// <summary>Decides the rate of a node's bulk work from the latency of its clients (docs/internals/overload.md). Not thread-safe.</summary>
/// <remarks>
/// <list type="number">
/// <item>The rate is never below <see cref="LeastRate"/>, so all work finishes. Without clients it is <see cref="FullRate"/>.</item>
/// <item>A <em>probe</em> is a window at the lowest rate. It shows the latency that clients cause themselves. Probes repeat, because the
/// clients' load changes. The median of the last probes is used, because a single probe may be slowed by a compaction or a garbage
/// collection that earlier bulk work has caused.</item>
/// <item>In other windows the rate halves if the latency is well above that of the probes, and grows otherwise.</item>
/// </list>
/// </remarks>
internal sealed class ThrottleRule
{
    /// <summary>The lowest rate, in bytes per second. It takes about a tenth of a CPU core.</summary>
    public const double LeastRate = 8 << 20;

    /// <summary>The highest rate, in bytes per second. It is more than a thread can handle.</summary>
    public const double FullRate = 1 << 30;

    /// <summary>The time between two decisions.</summary>
    public const double WindowMs = 200;

    private const double ProbeEveryMs = 3000;
    private const double FewRequestsPerSecond = 50;
    private const double LittleWaitingShare = 0.2;
    private const int KeptProbes = 5;

    /// <summary>Clients count as gone after this long without an answer. Until then they may still be waiting for one.</summary>
    private const double GoneAfterMs = 1000;

    // Clients are slowed down if their latency exceeds that of the probes by this factor, plus these milliseconds.
    private const double ToleratedFactor = 1.3;
    private const double ToleratedMs = 0.1;

    /// <summary>The rate grows by this factor until clients slow down. It is small, so slow windows are too rare to set the p99.</summary>
    private const double Growth = 1.1;

    private readonly Queue<double> _probesMs = [];
    private double _rate = LeastRate;
    private bool _isProbing = true;
    private Instant _probedAt;
    private double _withoutClientsMs = GoneAfterMs;

    /// <summary>Bytes a second.</summary>
    public double Rate => _isProbing ? LeastRate : _rate;

    /// <summary>Sets the rate for the next window.</summary>
    /// <param name="lengthMs">The length of the last window. It includes any time without bulk work.</param>
    /// <param name="bytes">The bulk work in it.</param>
    /// <param name="clients">The requests that were answered in it.</param>
    /// <param name="now">The monotonic clock.</param>
    public void EndWindow(double lengthMs, long bytes, Latencies clients, Instant now)
    {
        // Clients count as present if there are enough requests, or if a few requests have waited for much of the window.
        var hasManyRequests = clients.Count * 1000 >= FewRequestsPerSecond * lengthMs;
        var hasClients = hasManyRequests || clients.SumUs / 1000.0 >= LittleWaitingShare * lengthMs;

        // After a very long window, the earlier probes are out of date, as they are after a time without clients.
        var hadClients = _withoutClientsMs < GoneAfterMs && lengthMs < ProbeEveryMs;
        _withoutClientsMs = hasClients ? 0 : _withoutClientsMs + lengthMs;
        if (!hasClients)
        {
            var clientsMayBeWaiting = _withoutClientsMs < GoneAfterMs;
            _rate = clientsMayBeWaiting ? LeastRate : FullRate;
            _isProbing &= clientsMayBeWaiting;
        }
        else if (!hadClients)
        {
            // Clients have just arrived, so start over with a probe.
            _probesMs.Clear();
            _rate = LeastRate;
            _isProbing = true;
        }
        else if (_isProbing)
        {
            EndProbe(clients.MeanMs, now);
        }
        else
        {
            AdaptRate(usedRate: Math.Min(_rate, bytes * 1000 / lengthMs), clients.MeanMs);
            _isProbing = now.MsSince(_probedAt) >= ProbeEveryMs;
        }
    }

    /// <summary>
    /// Halves or raises the rate, depending on the clients' latency. It starts from the rate that the work has really used, because work
    /// that was slower than allowed has not shown what the allowed rate would do to clients.
    /// </summary>
    private void AdaptRate(double usedRate, double meanMs)
    {
        var medianProbeMs = _probesMs.Order().ElementAt((_probesMs.Count - 1) / 2);
        var areClientsSlowed = meanMs > (medianProbeMs * ToleratedFactor) + ToleratedMs;
        var wantedRate = areClientsSlowed ? usedRate / 2 : Math.Min(_rate * Growth, 2 * usedRate);
        _rate = Math.Clamp(wantedRate, LeastRate, FullRate);
    }

    private void EndProbe(double meanMs, Instant now)
    {
        _probesMs.Enqueue(meanMs);
        if (_probesMs.Count > KeptProbes)
        {
            _probesMs.Dequeue();
        }

        _probedAt = now;
        _isProbing = false;
    }
}
