using Flotilla.Raft;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// Tracks the event loop lag of this process, as its loops measure it, and of the other nodes, as they report it in their frames.
/// Thread-safe.
/// </summary>
/// <param name="self">This node.</param>
/// <param name="log">The log for long pauses.</param>
internal sealed class LoopLagMonitor(NodeId self, ILogger log)
{
    /// <summary>How often a normal pass is noted. The <see cref="PauseLog"/> needs a recent total of the garbage collections.</summary>
    private const double NoteIntervalMs = 10;

    private readonly Lock _gate = new();
    private readonly LoopLagMeter _meter = new();
    private readonly PauseLog _pauses = new(log);
    private readonly Dictionary<NodeId, int> _lagMsByNode = [];
    private volatile LoopLag _all = LoopLag.None;
    private volatile int _ownMs;
    private long _nextNoteUs = long.MinValue;

    /// <summary>The event loop lag of all nodes, for the local replicas. The object is replaced whenever a value changes.</summary>
    public LoopLag All => _all;

    /// <summary>This process's event loop lag, in milliseconds.</summary>
    public int OwnMs => _ownMs;

    /// <summary>Records that a loop ran this much later than scheduled, or took this long for a pass.</summary>
    public void Note(double ms, Instant now)
    {
        // Every loop calls this after every pass, so the usual case must not take the lock.
        if (ms <= LoopLagMeter.NormalMs && now.Microseconds < Volatile.Read(ref _nextNoteUs))
        {
            return;
        }

        lock (_gate)
        {
            _pauses.Note(ms, now);
            if (_meter.Note(ms, now))
            {
                _ownMs = _meter.Ms;
                Set(self, _ownMs);
                NodeMetrics.IsLate(_ownMs);
            }

            Volatile.Write(ref _nextNoteUs, Instant.Min(now.PlusMs(NoteIntervalMs), _meter.PeriodEnds).Microseconds);
        }
    }

    /// <summary>Records the event loop lag that another node has reported.</summary>
    public void Record(NodeId node, int ms)
    {
        lock (_gate)
        {
            if (_lagMsByNode.GetValueOrDefault(node) != ms)
            {
                Set(node, ms);
            }
        }
    }

    private void Set(NodeId node, int ms)
    {
        if (ms > 0)
        {
            _lagMsByNode[node] = ms;
        }
        else
        {
            _lagMsByNode.Remove(node);
        }

        _all = _lagMsByNode.Count == 0 ? LoopLag.None : new LoopLag(new Dictionary<NodeId, int>(_lagMsByNode));
    }
}
