using Flotilla.Raft;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Operations.Leading;

/// <summary>
/// Turns a node's measured load into the level that it publishes. The level changes rarely, because each change is gossip for all
/// nodes. Reads no clock and has no side effects; one thread at a time.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A steady load does not undo a spread. Leaders cost no more together than apart, so three nodes below
/// <see cref="LightShare"/> make one below <see cref="BusyShare"/>.</item>
/// <item>A periodic load undoes it once. When a node is busy again, the next wait is twice the quiet time that was too short.</item>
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

    private readonly double[] _seconds = new double[5];
    private int _oldest;
    private double _waitMs = FirstWaitMs;
    private bool _waitsLong;
    private Instant _quietSince;

    /// <summary>When the last long wait began; null before the first one has ended.</summary>
    private Instant? _waitedFrom;

    /// <summary>The level to publish.</summary>
    public NodeLoad Level { get; private set; } = NodeLoad.Light;

    /// <summary>The mean load of the last five seconds.</summary>
    public double Share { get; private set; }

    /// <summary>Adds the load of one second.</summary>
    /// <param name="share">From 0 to 1.</param>
    /// <param name="isAnotherBusy">Another node is busy. This node may get its load, so it waits as long as that node.</param>
    /// <param name="now">The time.</param>
    public void Add(double share, bool isAnotherBusy, Instant now)
    {
        _seconds[_oldest] = share;
        _oldest = (_oldest + 1) % _seconds.Length;
        Share = _seconds.Average();
        var isBusy = Share >= (Level == NodeLoad.Busy ? StillBusyShare : BusyShare);
        if ((isBusy || isAnotherBusy) && !_waitsLong)
        {
            _waitsLong = true;
            _waitMs = _waitedFrom is { } from && now.MsSince(from) < _waitMs + LongestWaitMs
                ? Math.Min(2 * now.MsSince(from), LongestWaitMs)
                : FirstWaitMs;
        }

        if (Share >= LightShare || isAnotherBusy)
        {
            (Level, _quietSince) = (isBusy ? NodeLoad.Busy : NodeLoad.Moderate, now);
        }
        else if (Level != NodeLoad.Light && now.MsSince(_quietSince) >= (_waitsLong ? _waitMs : ShortWaitMs))
        {
            (Level, _waitedFrom, _waitsLong) = (NodeLoad.Light, _waitsLong ? _quietSince : _waitedFrom, false);
        }
    }
}
