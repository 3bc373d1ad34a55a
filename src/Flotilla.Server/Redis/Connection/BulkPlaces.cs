using Flotilla.Node.Replicas.Memory;

namespace Flotilla.Server.Redis.Connection;

/// <summary>
/// Limits how many connections may accumulate long pipelines at once. A place is the permit to do so: a connection that has one may read
/// from its socket several times before it commits the commands. A connection without a place commits after each read. A few places are
/// enough to fill the log entries, and more would only delay short requests. Thread-safe.
/// </summary>
internal sealed class BulkPlaces(RequestMemory memory)
{
    /// <summary>The bytes of commands that a connection with a place gathers for one commit.</summary>
    public const int Bytes = 512 << 10;

    private const int MaxPlaces = 8;

    // All places together may use an eighth of the request memory.
    private int _free = (int)Math.Clamp(memory.MaxBytes / 8 / Bytes, 1, MaxPlaces);

    /// <summary>Takes a place, which the caller must return. False if none is free.</summary>
    public bool TryTake()
    {
        if (Interlocked.Decrement(ref _free) >= 0)
        {
            return true;
        }

        Return();
        return false;
    }

    /// <summary>Returns a place that <see cref="TryTake"/> has given out.</summary>
    public void Return() => Interlocked.Increment(ref _free);
}
