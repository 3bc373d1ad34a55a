using System.Diagnostics;
using Flotilla.Raft;
using Flotilla.Shards;

namespace Flotilla.Node;

/// <summary>The clocks of this process. Only this class reads them for the deterministic assemblies.</summary>
internal static class NodeClock
{
    private static readonly double MicrosecondsPerTick = 1_000_000.0 / Stopwatch.Frequency;

    // Counting from the process's start keeps the numbers small, and so the doubles exact.
    private static readonly long Origin = Stopwatch.GetTimestamp();

    /// <summary>The monotonic clock.</summary>
    public static Instant Now
    {
        get
        {
            var origin = Origin; // The first call sets it, and must not read the clock before that.
            return new(1 + (long)((Stopwatch.GetTimestamp() - origin) * MicrosecondsPerTick));
        }
    }

    /// <summary>Both clocks.</summary>
    public static ClockReading Read() => new(Now, DateTimeOffset.UtcNow.ToUnixTimeMilliseconds());
}
