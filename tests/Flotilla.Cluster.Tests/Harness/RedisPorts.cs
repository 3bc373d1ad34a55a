namespace Flotilla.Cluster.Tests.Harness;

/// <summary>The two ports of a node for Redis clients. They stay the same when it starts again.</summary>
/// <param name="Plain">The port that looks like a single Redis.</param>
/// <param name="Cluster">The port that speaks Redis Cluster.</param>
internal sealed record RedisPorts(int Plain, int Cluster)
{
    /// <summary>Gives such ports to the nodes of a cluster that has not started yet. They are in the order of the nodes.</summary>
    public static RedisPorts[] GiveTo(TestCluster cluster) =>
    [
        .. cluster.Nodes.Select(static node =>
        {
            var ports = new RedisPorts(TestPorts.Next(), TestPorts.Next());
            node.Under = ["env", $"FLOTILLA_RESP=127.0.0.1:{ports.Plain}", $"FLOTILLA_RESP_CLUSTER=127.0.0.1:{ports.Cluster}"];
            return ports;
        }),
    ];
}
