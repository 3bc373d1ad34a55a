namespace Flotilla.Cluster.Tests.Harness;

/// <summary>The two ports of a node for Redis clients. They stay the same when it starts again.</summary>
/// <param name="Plain">The port that looks like a single Redis.</param>
/// <param name="Cluster">The port that speaks Redis Cluster.</param>
internal sealed record RedisPorts(int Plain, int Cluster)
{
    /// <summary>Starts a cluster whose nodes have such ports. They are in the order of the nodes.</summary>
    public static async Task<(TestCluster Cluster, RedisPorts[] Ports)> StartAsync(int nodes, params string[] extra)
    {
        RedisPorts[] ports = [.. Enumerable.Range(0, nodes).Select(static _ => new RedisPorts(Ports.Next(), Ports.Next()))];
        string[][] under = [.. ports.Select(static one =>
            (string[])["env", $"FLOTILLA_RESP=127.0.0.1:{one.Plain}", $"FLOTILLA_RESP_CLUSTER=127.0.0.1:{one.Cluster}"])];
        return (await TestCluster.StartAsync(under, extra), ports);
    }
}
