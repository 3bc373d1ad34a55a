using Flotilla.Node;
using Flotilla.Topology;

namespace Flotilla.Server.Redis.Clients;

/// <summary>Tells which requests the shards can execute, without asking them.</summary>
internal interface IShardDirectory
{
    /// <inheritdoc cref="IShardProbes.CapabilitiesOf"/>
    ShardCapabilities CapabilitiesOf(Slot slot);
}
