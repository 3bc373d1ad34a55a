using Flotilla.Raft;

namespace Flotilla.Simulation.Nodes;

/// <content>
/// An overloaded machine: the process waits for a CPU each time before it runs, and takes all inputs that came meanwhile. Like a real node
/// it measures this event loop lag, and reports it to the others.
/// </content>
public sealed partial class SimulatedNode
{
    private readonly Dictionary<NodeId, int> _loopLag = [];
    private LoopLagMeter _meter = new();
    private LoopLag _allLate = LoopLag.None;
    private long _meantToRunUs;

    /// <summary>The process waits for a CPU up to this long, and at least half of it, in microseconds. 0 for an idle machine.</summary>
    public long MostLateUs
    {
        get;
        set
        {
            field = value;
            DisturbedAtUs = value > 0 ? long.MaxValue : _world.Scheduler.NowUs;
        }
    }

    private long DrawDelayUs()
    {
        _meantToRunUs = _world.Scheduler.NowUs;
        return MostLateUs > 0 ? _chance.Between(MostLateUs / 2, MostLateUs) : 0;
    }

    private void BeginLoopLag()
    {
        _meter = new LoopLagMeter();
        _loopLag.Clear();
        _allLate = LoopLag.None;
        foreach (var other in _world.Nodes.Where(other => other.Up && other._meter.Ms > 0))
        {
            other.Tell(this);
        }
    }

    private void Tell(SimulatedNode other)
    {
        var ms = _meter.Ms;
        _world.Network.Send(Number, other.Number, () => other.Hear(Id, ms));
    }

    private void MeasureLoopLag(Instant now)
    {
        if (!_meter.Note((_world.Scheduler.NowUs - _meantToRunUs) / 1000.0, now))
        {
            return;
        }

        _world.Say(this, $"is {_meter.Ms} ms late");
        Hear(Id, _meter.Ms);
        foreach (var other in _world.Nodes.Where(other => other != this))
        {
            Tell(other);
        }
    }

    private void Hear(NodeId node, int loopLagMs)
    {
        _loopLag[node] = loopLagMs;
        _allLate = new LoopLag(new Dictionary<NodeId, int>(_loopLag));
    }
}
