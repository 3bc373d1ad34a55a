using System.Globalization;
using Flotilla.Node;
using Flotilla.Node.Compatibility;
using Flotilla.Topology;

namespace Flotilla.Server.Http.Compatibility;

/// <summary>A process for one shard knows the shard's nodes by number.</summary>
internal static class NodeNumbers
{
    /// <summary>The name of the node that a request means.</summary>
    /// <param name="node">Its name or number.</param>
    /// <param name="single">The shard of this process; null if it is not for one shard.</param>
    /// <param name="shards">The shards that the request names.</param>
    public static string NameOf(string node, ShardId? single, ShardChoice shards) =>
        single is { } own && int.TryParse(node, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number > 0
            ? SingleShard.NameOf(shards.Only ?? own, number).Value
            : node;
}
