using Flotilla.Raft;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// How late this process reacts, as its loops measure it, and the other nodes, as they say with their frames. Thread-safe.
/// </summary>
/// <param name="self">This node.</param>
/// <param name="log">Gets the long pauses.</param>
internal sealed class LoopLagMonitor(NodeId self, ILogger log)
{
    private readonly Lock _gate = new();
    private readonly LoopLagMeter _meter = new();
    private readonly PauseLog _pauses = new(log);
    private readonly Dictionary<NodeId, int> _late = [];
    private volatile LoopLag _all = LoopLag.None;
    private volatile int _ownMs;

    /// <summary>All nodes, for the replicas here. Another object once something has changed.</summary>
    public LoopLag All => _all;

    /// <summary>This process, in milliseconds.</summary>
    public int OwnMs => _ownMs;

    /// <summary>A loop has done something this much later than it meant to, or took this long for it.</summary>
    public void Note(double ms, Instant now)
    {
        lock (_gate)
        {
            _pauses.Note(ms, now);
            if (_meter.Note(ms, now))
            {
                _ownMs = _meter.Ms;
                Set(self, _ownMs);
                NodeMetrics.IsLate(_ownMs);
            }
        }
    }

    /// <summary>Another node says how late it is.</summary>
    public void Record(NodeId node, int ms)
    {
        lock (_gate)
        {
            if (_late.GetValueOrDefault(node) != ms)
            {
                Set(node, ms);
            }
        }
    }

    private void Set(NodeId node, int ms)
    {
        if (ms > 0)
        {
            _late[node] = ms;
        }
        else
        {
            _late.Remove(node);
        }

        _all = _late.Count == 0 ? LoopLag.None : new LoopLag(new Dictionary<NodeId, int>(_late));
    }
}
