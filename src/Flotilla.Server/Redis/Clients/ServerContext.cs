using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;

namespace Flotilla.Server.Redis.Clients;

/// <summary>The services and settings that all clients of one Redis server share. Thread-safe.</summary>
/// <param name="limits">The limits on requests.</param>
/// <param name="served">The services of the process while it loads its data.</param>
internal sealed class ServerContext(RequestLimits limits, Served served) : IShardDirectory
{
    private volatile Served _served = served;

    /// <summary>The gateway and the other services of the process. They are replaced once, when the node has loaded its data.</summary>
    public Served Served
    {
        get => _served;
        set => _served = value;
    }

    /// <summary>The limits on the sizes and the memory of requests.</summary>
    public RequestLimits Limits => limits;

    /// <summary>Database 0 for the users who have no database of their own; null for the sharded key space.</summary>
    public RedisDatabase? DefaultDatabase { get; init; }

    /// <summary>The timeout of an ordinary request.</summary>
    public TimeSpan RequestTimeout { get; init; }

    /// <summary>The longest time for which a script may run.</summary>
    public double ScriptTimeLimitMs { get; init; }

    /// <inheritdoc/>
    public ShardCapabilities CapabilitiesOf(Slot slot) => Served.Probes?.CapabilitiesOf(slot) ?? ShardCapabilities.Minimal;

    /// <inheritdoc/>
    public bool MayWait(ReadOnlySpan<byte> key) => Served.Probes?.MayWait(key) ?? false;

    /// <inheritdoc/>
    public ReadStart StartOfReads(Slot slot) => Served.Probes?.StartOfReads(slot) ?? default;
}
