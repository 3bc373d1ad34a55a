using Flotilla.Topology.Gossip;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Cluster;

/// <summary>
/// Loads the gossip table that the last run stored, so that a restarted node knows the shards at once. The retired shards are stored apart
/// from the table, because a node must never forget them.
/// </summary>
internal static class KeptTopology
{
    /// <summary>Reads the stored table and adds the retired shards. An unreadable table only costs an exchange with another node.</summary>
    public static GossipTable Read(NodeState state, ILogger log) => ReadTable(state, log).Merge(
        [.. state.Retired.Select(static shard => AppliedShard.RetiredItem(shard.Shard, shard.Group))], out _);

    private static GossipTable ReadTable(NodeState state, ILogger log)
    {
        try
        {
            var bytes = state.Topology.Read();
            var problem = default(string);
            var table = bytes.Length == 0 ? GossipTable.Empty : TableCodec.Decode(bytes, state.Genesis.ClusterId, out problem);
            if (problem is not null)
            {
                log.TopologyPassedOver(problem);
            }

            return table;
        }
        catch (IOException e)
        {
            log.TopologyPassedOver(e.Message);
            return GossipTable.Empty;
        }
    }
}
