using Flotilla.Raft;

namespace Flotilla.Shards.Hosting;

/// <summary>Both clocks of a node: the monotonic one for timeouts, the wall clock for the stamps of log entries.</summary>
/// <param name="Now">The monotonic clock.</param>
/// <param name="WallMs">Milliseconds since the Unix epoch.</param>
public readonly record struct ClockReading(Instant Now, long WallMs);
