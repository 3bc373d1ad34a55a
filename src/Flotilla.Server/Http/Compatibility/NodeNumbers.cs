using System.Globalization;
using Flotilla.Node;
using Flotilla.Node.Compatibility;
using Flotilla.Topology;

namespace Flotilla.Server.Http.Compatibility;

/// <summary>
/// Translates node numbers to node names. A process that a compatibility command started for a single shard lets requests identify a node
/// by its number within the shard.
/// </summary>
internal static class NodeNumbers
{
    /// <summary>The name of the node that a request means.</summary>
    /// <param name="node">Its name or number.</param>
    /// <param name="single">The shard of this process; null if it is not for one shard.</param>
    /// <param name="shards">The shards that the request names.</param>
    public static string NameOf(string node, ShardId? single, ShardChoice shards)
    {
        if (single is not { } ownShard)
        {
            return node;
        }

        var isNumber = int.TryParse(node, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number > 0;
        return isNumber ? SingleShard.NameOf(shards.Only ?? ownShard, number).Value : node;
    }
}
