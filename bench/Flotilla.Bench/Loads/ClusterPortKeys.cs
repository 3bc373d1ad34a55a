using System.Text;
using Flotilla.Bench.Servers;
using Flotilla.Topology;

namespace Flotilla.Bench.Loads;

/// <summary>Divides the records of a benchmark among the masters of the Redis Cluster port, as a cluster client does.</summary>
internal static class ClusterPortKeys
{
    /// <summary>The masters, each with the numbers of its records <c>key:&lt;i&gt;</c>.</summary>
    public static (Server Master, int[] Numbers)[] Of(NodeCluster cluster, int records) =>
    [
        .. cluster.Servers.Select(server => (Master: server, Numbers: NumbersOf(cluster, server, records)))
            .Where(static one => one.Numbers.Length > 0),
    ];

    private static int[] NumbersOf(NodeCluster cluster, Server server, int records)
    {
        using var connection = cluster.Connect(server.RespCluster);
        var slots = SlotsOf(connection);
        return [.. Enumerable.Range(0, records).Where(IsOwn)];

        bool IsOwn(int number) => slots.Contains(Slot.Of(Encoding.ASCII.GetBytes($"key:{number:D12}")).Value);
    }

    // A line of CLUSTER NODES has eight fields, and then the node's slots, such as 0-5460 or 7000.
    private static HashSet<int> SlotsOf(RespConnection connection)
    {
        var lines = connection.CallForText("CLUSTER NODES").Split('\n');
        var own = lines.Single(static line => line.Contains("myself", StringComparison.Ordinal));
        var ranges = own.Trim().Split(' ').Skip(8).Select(static range => Array.ConvertAll(range.Split('-'), int.Parse));
        return [.. ranges.SelectMany(static ends => Enumerable.Range(ends[0], ends[^1] - ends[0] + 1))];
    }
}
