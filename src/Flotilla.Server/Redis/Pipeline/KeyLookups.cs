namespace Flotilla.Server.Redis.Pipeline;

/// <summary>Counts the keyspace hits and misses of one client, until they are added to the server's metrics. Not thread-safe.</summary>
internal sealed class KeyLookups
{
    /// <summary>The number of keys that reads have found.</summary>
    public int Hits { get; private set; }

    /// <summary>The number of keys that reads have not found.</summary>
    public int Misses { get; private set; }

    /// <summary>Counts the keys of a command that has found the given number of records. As in Redis, only reads count.</summary>
    public void Count(in QueuedCommand command, int found)
    {
        // `found` can exceed the number of keys, because a command may look up a record twice, or look up the records that a pattern names.
        var keys = command.Data.IsWrite ? 0 : command.Positions.Count;
        Hits += Math.Min(found, keys);
        Misses += Math.Max(0, keys - found);
    }

    /// <summary>Sets both counters to 0.</summary>
    public void Clear()
    {
        Hits = 0;
        Misses = 0;
    }
}
