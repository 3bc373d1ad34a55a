namespace Flotilla.Server.Redis;

/// <summary>
/// Counts the commands of one client. Equal commands that are answered together reach the shared counters as one, so a pipeline costs
/// about as much as a single command. One task uses it.
/// </summary>
internal sealed class CommandMeter(RedisMetrics metrics, ClientEnds ends)
{
    private RedisCommand? _entry;
    private int _calls;
    private int _hits;
    private int _misses;
    private long _answered;

    /// <summary>The timestamp at which the last commands arrived. Any thread may read it.</summary>
    public long Arrived { get; private set; } = Machine.Current.GetTimestamp();

    /// <summary>Records the time at which commands have arrived.</summary>
    public void Begin() => Arrived = Machine.Current.GetTimestamp();

    /// <summary>Counts a command that has been answered.</summary>
    public void Count(RedisCommand entry)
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

    /// <summary>Counts the keyspace hits and misses of a command. As in Redis, only reads count.</summary>
    public void CountLookups(in QueuedCommand command, int found)
    {
        // A command may look up a record twice, or look up the records that a pattern names.
        var keys = command.Data.IsWrite ? 0 : command.Positions.Count;
        (_hits, _misses) = (_hits + Math.Min(found, keys), _misses + Math.Max(0, keys - found));
    }

    /// <summary>The commands that were answered together have ended.</summary>
    public void End()
    {
        if (_calls > 0)
        {
            PassCalls();
        }

        metrics.CountLookups(_hits, _misses);
        (_hits, _misses) = (0, 0);
    }

    private void PassCalls()
    {
        metrics.CountCalls(ends, _entry!, _calls, Arrived, _answered);
        _calls = 0;
    }
}
