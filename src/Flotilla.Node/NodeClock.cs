using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Node;

/// <summary>The clocks of the <see cref="Machine"/>, in the types that the projects with the deterministic logic take.</summary>
public static class NodeClock
{
    /// <summary>The monotonic clock, in microseconds. It begins at 1, because a default <see cref="Instant"/> stands for none.</summary>
    public static Instant Now => new(1 + (Machine.Current.GetTimestamp() / 1000));

    /// <summary>Reads the monotonic clock and the wall clock.</summary>
    public static ClockReading Read() => new(Now, Machine.Current.GetUtcNow().ToUnixTimeMilliseconds());

    /// <summary>The deadline of a timeout that begins now.</summary>
    public static Instant After(TimeSpan timeout) => Now.PlusMs(timeout.TotalMilliseconds);
}
