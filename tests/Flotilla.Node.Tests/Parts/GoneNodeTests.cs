using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Tests.Parts;

/// <summary>Which dead nodes stay in the list.</summary>
public sealed class GoneNodeTests
{
    [Fact]
    public async Task A_node_that_held_nothing_is_forgotten_once_it_has_stopped_gracefully()
    {
        var cluster = new ClusterState(new NodeId("n1"), static _ => false);
        foreach (var node in new[] { "n1", "n2", "n3" })
        {
            cluster.Learn(new NodeId(node), default);
        }

        await using var network = new PeerTransport(new TransportOptions(), NullLogger.Instance);
        var survey = new FleetSurvey(cluster, network, goneAfter: static _ => null, maintenanceLeft: static _ => TimeSpan.Zero)
        {
            IsPaused = static () => false,
            MayHoldReplicas = static _ => true,
        };
        var statusSource = new ClusterStatusSource(cluster, network, survey)
        { AgeMs = static () => 0, Problems = static () => [], Placement = static () => null };
        cluster.LearnAvoidsLeadership(new NodeId("n3"), avoidsLeadership: true);
        Assert.Equal("n1 n2", string.Join(' ', statusSource.Now.Nodes.Select(static node => node.Node)));
    }
}
