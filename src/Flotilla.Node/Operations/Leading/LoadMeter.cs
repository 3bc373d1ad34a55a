using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;

namespace Flotilla.Node.Operations.Leading;

/// <summary>
/// Measures a node's load: the share of its CPU cores that the process uses, or the share of the time in which its busiest shard
/// loop works, whichever is higher. A loop is one thread, so it can be saturated while other cores idle. One thread at a time.
/// </summary>
/// <param name="loops">The node's loops.</param>
internal sealed class LoadMeter(IReadOnlyList<ShardLoop> loops)
{
    /// <summary>A little less than a second, because timers may fire early.</summary>
    private const double PeriodMs = 950;

    private readonly double _cores = Machine.Current.Cores;

    // The last reading. UsedMs has the process's CPU time per core first, and then the working time of each loop.
    private (Instant At, double[] UsedMs)? _last;

    /// <summary>Returns the load since the last result, from 0 to 1; null if that was less than a second ago.</summary>
    public double? Take(Instant now)
    {
        if (_last is { } recent && now.MsSince(recent.At) < PeriodMs)
        {
            return null;
        }

        var (user, system) = Machine.Current.CpuTime;
        double[] usedMs = [(user + system).TotalMilliseconds / _cores, .. loops.Select(static loop => loop.WorkedMs)];
        var last = _last;
        _last = (now, usedMs);
        if (last is not var (lastAt, usedBeforeMs))
        {
            return null;
        }

        var busiestMs = usedMs.Zip(usedBeforeMs, static (after, before) => after - before).Max();
        return Math.Min(1, busiestMs / now.MsSince(lastAt));
    }
}
