using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Node.Operations.Joining;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Server.Http;

/// <summary>
/// Answers requests for a new cluster whose bootstrap waits for initial nodes. To clients it looks like a cluster whose shards have no
/// majority, so a program may start the nodes one after the other, and wait for the status of each.
/// </summary>
/// <param name="options">The flags of this node.</param>
/// <param name="delay">The nodes that are missing, and the explanation.</param>
internal sealed class PendingBootstrap(NodeOptions options, BootstrapDelay delay)
{
    private const string NoClusterId = "0000000000000000";

    private string Text => $"Node {options.NodeId} belongs to no cluster yet. {delay.Reason}";

    /// <summary>Answers any request except the probes and the metrics.</summary>
    public Task Answer(HttpExchange exchange)
    {
        StatusProblem[] problems = [new(StatusProblem.Bad, Text) { Kind = StatusKinds.BootstrapPending, Node = options.NodeId.Value }];
        switch (exchange.Route.Template)
        {
            case RoutePaths.Status:
                var status = new StatusDocument(options.NodeId.Value, Router: false, NoClusterId, Nodes(), Shards(), 0, [Text]);
                return exchange.Send(200, status with { Problems = problems }, DocumentsJson.Default.StatusDocument);
            case RoutePaths.Config:
                return exchange.Send(200, new ConfigDocument(Nodes(), Shards()), DocumentsJson.Default.ConfigDocument);
            case RoutePaths.RaftStatus:
                var replicas = new RaftStatusDocument(options.NodeId.Value, [], [Text]) { Problems = problems };
                return exchange.Send(200, replicas, DocumentsJson.Default.RaftStatusDocument);
            default:
                return exchange.Fail(Problems.NoQuorum, Problems.Document(Problems.NoQuorum, Text + " Nothing was read or written."));
        }
    }

    private NodeDocument[] Nodes() =>
    [
        .. options.InitialCluster.Select(
            member => new NodeDocument(member.Node.Value, Http: null, member.Rpc, Resp: null, Alive: !delay.Missing.Contains(member.Node)))
    ];

    // The voters and the slots are chosen at the bootstrap. Until then each shard needs all initial nodes.
    private ShardDocument[] Shards()
    {
        string[] voters = [.. options.InitialCluster.Select(static member => member.Node.Value)];
        var mode = ShardModes.NameOf(options.Mode);
        return
        [
            .. Enumerable.Range(1, options.Shards)
                .Select(shard => new ShardDocument(shard, "joining", mode, Leader: null, 0, voters, [], [], 0, [], "0.0"))
        ];
    }
}
