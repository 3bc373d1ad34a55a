using Flotilla.Raft;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Operations.Leading;

/// <summary>
/// Turns a node's measured load (from 0 to 1) into the level that it publishes: light, moderate or busy. <see cref="LeaderRule"/> spreads
/// leaders out from a busy node, and gathers them again when all nodes are light. The level has hysteresis: it becomes light only after a
/// quiet time. So leaders do not move back and forth, and little gossip is needed. Reads no clock; one thread at a time.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Under a steady load, gathering the leaders does not make a node busy again. Leaders cost no more on one node than on several,
/// so the loads of three nodes below <see cref="LightShare"/> add up to less than <see cref="BusyShare"/>.</item>
/// <item>A periodic load causes only one needless gathering. When a node is busy again, the quiet time that is required next is twice
/// the quiet time that has just proved too short.</item>
/// </list>
/// </remarks>
internal sealed class LoadHistory
{
    /// <summary>From this load on, a node is busy.</summary>
    public const double BusyShare = 0.8;

    /// <summary>Below this load, a node is quiet.</summary>
    public const double LightShare = 0.25;

    /// <summary>The quiet time before leaders come together after a node was busy, at first.</summary>
    public const double FirstWaitMs = 600_000;

    /// <summary>
    /// The longest quiet time before leaders come together: a week. After another week in which no node was busy, the wait returns to its
    /// initial value.
    /// </summary>
    public const double LongestWaitMs = 7 * 24 * 3_600_000.0;

    /// <summary>A busy node counts as busy until its load falls below this.</summary>
    private const double StillBusyShare = 0.7;

    /// <summary>The quiet time if no node was busy since the load was last light.</summary>
    private const double ShortWaitMs = 10_000;

    private readonly double[] _recentLoads = new double[5]; // A ring buffer with the loads of the last seconds.
    private int _oldest;
    private double _longWaitMs = FirstWaitMs;
    private bool _wasBusy; // This or another node was busy since the level was last light, so the long wait applies.
    private Instant _quietSince;

    /// <summary>When the last completed long wait began; null until one has been completed.</summary>
    private Instant? _lastLongWaitBeganAt;

    /// <summary>The level to publish.</summary>
    public NodeLoad Level { get; private set; } = NodeLoad.Light;

    /// <summary>The mean load of the last five seconds.</summary>
    public double Share { get; private set; }

    private double RequiredQuietMs => _wasBusy ? _longWaitMs : ShortWaitMs;

    /// <summary>Adds the load of one second.</summary>
    /// <param name="share">From 0 to 1.</param>
    /// <param name="isAnotherBusy">Another node is busy. This node may get its load, so it waits as long as that node.</param>
    /// <param name="now">The time.</param>
    public void Add(double share, bool isAnotherBusy, Instant now)
    {
        _recentLoads[_oldest] = share;
        _oldest = (_oldest + 1) % _recentLoads.Length;
        Share = _recentLoads.Average();
        var isBusy = Share >= (Level == NodeLoad.Busy ? StillBusyShare : BusyShare);
        if ((isBusy || isAnotherBusy) && !_wasBusy)
        {
            _wasBusy = true;
            _longWaitMs = NextLongWaitMs(now);
        }

        if (Share >= LightShare || isAnotherBusy)
        {
            Level = isBusy ? NodeLoad.Busy : NodeLoad.Moderate;
            _quietSince = now;
        }
        else if (Level != NodeLoad.Light && now.MsSince(_quietSince) >= RequiredQuietMs)
        {
            Level = NodeLoad.Light;
            if (_wasBusy)
            {
                _lastLongWaitBeganAt = _quietSince;
                _wasBusy = false;
            }
        }
    }

    /// <summary>The quiet time to require now that a node is busy: twice the last quiet period, unless that was long ago.</summary>
    private double NextLongWaitMs(Instant now)
    {
        if (_lastLongWaitBeganAt is not { } beganAt)
        {
            return FirstWaitMs;
        }

        var quietMs = now.MsSince(beganAt);
        var wasLongAgo = quietMs >= _longWaitMs + LongestWaitMs;
        return wasLongAgo ? FirstWaitMs : Math.Min(2 * quietMs, LongestWaitMs);
    }
}
