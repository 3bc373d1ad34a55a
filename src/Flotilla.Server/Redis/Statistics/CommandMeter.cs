using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Pipeline;

namespace Flotilla.Server.Redis.Statistics;

/// <summary>
/// Counts the commands of one client. Equal commands that are answered together reach the shared counters as one, so a pipeline costs
/// about as much as a single command. Not thread-safe.
/// </summary>
internal sealed class CommandMeter(RedisMetrics metrics, ClientEnds ends)
{
    private CommandEntry? _entry;
    private int _calls;
    private long _answered;

    /// <summary>The timestamp at which the last commands arrived. Any thread may read it.</summary>
    public long Arrived { get; private set; } = Machine.Current.GetTimestamp();

    /// <summary>The keyspace hits and misses since the last call of <see cref="End"/>.</summary>
    public KeyLookups Lookups { get; } = new();

    /// <summary>Records the time at which commands have arrived.</summary>
    public void Begin() => Arrived = Machine.Current.GetTimestamp();

    /// <summary>Counts a command that has been answered.</summary>
    public void Count(CommandEntry entry)
    {
        if (_calls == 0)
        {
            _answered = Machine.Current.GetTimestamp();
        }
        else if (!ReferenceEquals(entry, _entry))
        {
            PassCalls();
        }

        (_entry, _calls) = (entry, _calls + 1);
    }

    /// <summary>Adds the commands that were answered together to the server's counters.</summary>
    public void End()
    {
        if (_calls > 0)
        {
            PassCalls();
        }

        metrics.CountLookups(Lookups.Hits, Lookups.Misses);
        Lookups.Clear();
    }

    private void PassCalls()
    {
        metrics.CountCalls(ends, _entry!, _calls, Arrived, _answered);
        _calls = 0;
    }
}
