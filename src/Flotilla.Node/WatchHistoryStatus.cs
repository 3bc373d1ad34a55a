using Flotilla.Raft;

namespace Flotilla.Node;

/// <summary>The size and the age of the events that one replica keeps for watches.</summary>
/// <param name="Bytes">The memory of all events.</param>
/// <param name="OldestEventAt">When the replica added or restored the oldest of its recent events; null if it has none.</param>
public readonly record struct WatchHistoryStatus(long Bytes, Instant? OldestEventAt)
{
    /// <summary>The seconds from <see cref="OldestEventAt"/> until now; 0 if the replica has no events.</summary>
    public double AgeSeconds() => OldestEventAt is { } at ? NodeClock.Now.MsSince(at) / 1000 : 0;
}
