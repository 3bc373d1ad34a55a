using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Node;

/// <summary>The clocks of the <see cref="Machine"/>, as the deciding projects take them.</summary>
internal static class NodeClock
{
    /// <summary>The monotonic clock.</summary>
    public static Instant Now => new(1 + (Machine.Current.GetTimestamp() / 1000));

    /// <summary>Both clocks.</summary>
    public static ClockReading Read() => new(Now, Machine.Current.GetUtcNow().ToUnixTimeMilliseconds());
}
