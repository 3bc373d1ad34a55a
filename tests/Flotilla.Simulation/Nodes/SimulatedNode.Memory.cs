using Flotilla.Raft;
using Flotilla.Shards.Hosting.Memory;

namespace Flotilla.Simulation.Nodes;

/// <content>The memory usage of the node, which nodes report to each other.</content>
public sealed partial class SimulatedNode
{
    private const long TellEveryUs = 25_000;
    private const long ForgetAfterUs = 1_500_000;

    private readonly Dictionary<NodeId, (int Percent, long AtUs)> _reports = [];

    /// <summary>The used part of its memory, in percent.</summary>
    public int MemoryPercent { get; set; } = 50;

    /// <summary>The nodes without memory for more records, as far as this one knows.</summary>
    public MemoryLevels Memory { get; private set; } = MemoryLevels.None;

    private void BeginMemory()
    {
        _reports.Clear();
        Memory = MemoryLevels.None;
        if (_world.Options.FullMemory)
        {
            TellMemory(Boot);
        }
    }

    private void TellMemory(int boot)
    {
        if (!Up || boot != Boot)
        {
            return;
        }

        foreach (var other in Paused ? [] : _world.Nodes.Where(n => n != this))
        {
            var percent = MemoryPercent;
            _world.Network.Send(Number, other.Number, () => other._reports[Id] = (percent, _world.Scheduler.NowUs));
        }

        _world.Scheduler.After(TellEveryUs, () => TellMemory(boot));
    }

    private void CheckMemory()
    {
        if (_world.Options.FullMemory)
        {
            var alive = _reports
                .Where(report => _world.Scheduler.NowUs - report.Value.AtUs < ForgetAfterUs)
                .Select(static report => (report.Key, report.Value.Percent));
            Memory = Memory.After(alive.Append((Id, MemoryPercent)));
        }
    }
}
