using Flotilla.Contracts;
using Flotilla.Raft;
using Flotilla.Server;
using Flotilla.Shards;
using Flotilla.Storage;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>A cluster of one node with real sockets, for what the simulator lacks: TLS, and clients in other processes.</summary>
internal static class RealNode
{
    public static readonly HostPort AnyPort = new("127.0.0.1", 0);

    public static Task<NodeHost> StartAsync(DirectoryInfo folder, Func<NodeOptions, NodeOptions> change) => NodeHost.StartAsync(
        change(new NodeOptions
        {
            NodeId = new NodeId("n1"),
            Http = AnyPort,
            Rpc = AnyPort,
            Resp = AnyPort,
            RespCluster = AnyPort,
            DataDir = Path.Combine(folder.FullName, "data"),
            InitialCluster = [new ClusterMember(new NodeId("n1"), "127.0.0.1:1")], // Only other nodes would call this address.
            Wal = new WalOptions { SegmentBytes = 4 << 20 },
            RequestTimeout = TimeSpan.FromMinutes(1),
        }),
        NullLoggerFactory.Instance, TestContext.Current.CancellationToken);
}
