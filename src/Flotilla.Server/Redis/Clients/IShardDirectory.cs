using Flotilla.Node;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;

namespace Flotilla.Server.Redis.Clients;

/// <summary>Tells which requests the shards can execute, without asking them.</summary>
internal interface IShardDirectory
{
    /// <inheritdoc cref="IShardProbes.CapabilitiesOf"/>
    ShardCapabilities CapabilitiesOf(Slot slot);

    /// <inheritdoc cref="IShardProbes.MayWait"/>
    bool MayWait(ReadOnlySpan<byte> key);

    /// <inheritdoc cref="IShardProbes.StartOfReads"/>
    ReadStart StartOfReads(Slot slot);
}
