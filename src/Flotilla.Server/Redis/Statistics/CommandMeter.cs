using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Pipeline;

namespace Flotilla.Server.Redis.Statistics;

/// <summary>
/// Counts the commands of one client. Consecutive calls of the same command that are answered together are added to the shared counters in
/// one step, so counting a pipeline costs about as much as counting a single command. Not thread-safe.
/// </summary>
internal sealed class CommandMeter(RedisMetrics metrics, ClientEnds ends)
{
    private CommandEntry? _pendingEntry; // The command of the current run of equal commands.
    private int _pendingCalls; // The length of that run, which has not reached the shared counters yet.
    private long _answeredAt; // The timestamp of the first reply since the last call of End.

    /// <summary>The timestamp at which the last commands arrived. Any thread may read it.</summary>
    public long Arrived { get; private set; } = Machine.Current.GetTimestamp();

    /// <summary>The keyspace hits and misses since the last call of <see cref="End"/>.</summary>
    public KeyLookups Lookups { get; } = new();

    /// <summary>Records the time at which commands have arrived.</summary>
    public void Begin() => Arrived = Machine.Current.GetTimestamp();

    /// <summary>Counts a command that has been answered.</summary>
    public void Count(CommandEntry entry)
    {
        if (_pendingCalls == 0)
        {
            _answeredAt = Machine.Current.GetTimestamp();
        }
        else if (!ReferenceEquals(entry, _pendingEntry))
        {
            FlushCalls();
        }

        _pendingEntry = entry;
        _pendingCalls++;
    }

    /// <summary>Adds the commands that were answered together to the server's counters.</summary>
    public void End()
    {
        if (_pendingCalls > 0)
        {
            FlushCalls();
        }

        metrics.CountLookups(Lookups.Hits, Lookups.Misses);
        Lookups.Clear();
    }

    private void FlushCalls()
    {
        metrics.CountCalls(ends, _pendingEntry!, _pendingCalls, Arrived, _answeredAt);
        _pendingCalls = 0;
    }
}
