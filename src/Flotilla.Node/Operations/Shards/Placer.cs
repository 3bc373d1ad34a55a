using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Shards.Hosting.Memory;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Operations.Shards;

/// <summary>
/// Asks <see cref="MissingMembers"/> once a second, and adds the member that it returns. A node is not added if it has little memory
/// left, or less than the shard needs.
/// </summary>
internal sealed class Placer(
    ClusterState cluster,
    PeerTransport transport,
    MemoryWatch memory,
    int target,
    ILogger log)
    : PeriodicTask("the addition of missing replicas")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> LookAsync(CancellationToken stop)
    {
        Look();
        return new(Period);
    }

    private void Look()
    {
        var table = cluster.Table;
        var led = new List<LedShard>();
        foreach (var route in table.Shards)
        {
            if (route.Hosted is { View.Role: Role.Leader } local)
            {
                var (configuration, isCommitted) = local.Configuration;
                led.Add(new LedShard(route.Shard, configuration, isCommitted && !configuration.IsJoint, MemoryWatch.BytesOf(local.View)));
            }
        }

        if (led.Count == 0)
        {
            return;
        }

        var living = transport.Links
            .Where(link =>
                !link.IsRouter
                && transport.IsAlive(link.Peer)
                && !cluster.IsReluctant(link.Peer)
                && link.Session is not { MemoryPercent: >= MemoryLevels.WarningPercent })
            .Select(static link => link.Session?.Remote).OfType<Wire.Peers.Hello>()
            .Where(hello => hello.Rpc is not null && hello.OnlyShard is null && cluster.MayHoldReplicas(hello.Node))
            .Select(hello => new LivingNode(hello.Node, hello.Incarnation, hello.Rpc!, memory.RoomAt(hello.Node))).ToArray();
        if (MissingMembers.Next(led, table.Memberships, living, target) is var (shard, node)
            && cluster.Table.Of(shard) is { Hosted: { } replica })
        {
            replica.Loop.Inbox.Post(LoopInput.ForAct(replica, (leader, clock) =>
            {
                if (leader.AddMember(node.Node, node.Incarnation, node.Address, clock) == ChangeOutcome.Accepted)
                {
                    log.AddsMember(shard, node.Node, target);
                }
            }));
        }
    }
}
